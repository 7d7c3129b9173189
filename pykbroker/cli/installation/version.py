"""`pykbroker version`."""

from __future__ import annotations

from pykbroker.base.installation.source_commit import source_commit
from pykbroker.base.installation.version import installed_version
from pykbroker.cli.common.command_tree import command
from wire.records.parsing import IS_COMPILED


@command("pykbroker version")
def version() -> None:
    """Show the version and the commit."""
    build = "compiled" if IS_COMPILED else "plain Python"
    print(f"pykbroker {installed_version()} ({build}), commit {source_commit() or 'unknown'}")
