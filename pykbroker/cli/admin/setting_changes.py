"""The check before a change of settings, which `topic alter` and `config` share."""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.cli.common.client_options import Cluster, confirm
from pykbroker.cli.common.tables import print_line
from pykbroker.tools.client.config_requests import alter_configs
from pykbroker.tools.client.errors import print_notice
from pykbroker.tools.client.retention_changes import deletion_warning
from pykbroker.tools.client.size_changes import single_segment_notice, size_limit_warning


def review_settings(
    cluster: Cluster, kind: int, name: str, changes: Mapping[str, str | None], *, dry_run: bool, yes: bool
) -> None:
    """Validate a change without applying it. If it would delete records, ask for confirmation, or say so in a dry run."""
    alter_configs(cluster, kind, name, changes, dry_run=True)
    if notice := single_segment_notice(cluster, kind, name, changes):
        print_notice(notice)
    if yes and not dry_run:
        return
    warnings = (
        deletion_warning(cluster, kind, name, changes),
        size_limit_warning(cluster, kind, name, changes),
    )
    warning = " ".join(filter(None, warnings))
    if warning and dry_run:
        print_line(warning)
    elif warning:
        confirm(f"{warning} Continue?", yes)
