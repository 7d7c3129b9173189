"""`pykbroker version`."""

from __future__ import annotations

from pykbroker.cli.command_tree import command
from pykbroker.installation.source_commit import source_commit
from pykbroker.installation.version import installed_version
from wire.records.parsing import IS_COMPILED


@command("pykbroker version")
def version() -> None:
    """Show the version and the commit."""
    build = "compiled" if IS_COMPILED else "plain Python"
    print(f"pykbroker {installed_version()} ({build}), commit {source_commit() or 'unknown'}")
