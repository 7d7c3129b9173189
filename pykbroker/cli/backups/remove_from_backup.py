"""`pykbroker remove-from-backup`: delete topics from a backup of `pykbroker backup`."""

from __future__ import annotations

from pykbroker.base.text.words import join_first, pluralize
from pykbroker.cli.common.client_options import YES, confirm
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.client.errors import print_notice
from pykbroker.tools.client.record_files.atomic_files import reporting_file_errors


@command("pykbroker remove-from-backup /backup/kafka customers")
def remove_from_backup(
    directory: str = argument("DIR"), topics: tuple[str, ...] = argument("TOPIC..."), yes: bool = YES
) -> None:
    """Delete topics from a backup.

    This deletes all their generations and their groups' offsets, and needs no cluster. If the cluster still has such a
    topic, the next backup copies it afresh.
    """
    folder = BackupFolder(directory)
    with reporting_file_errors(directory):
        listed = folder.read_complete_manifest()
        for topic in topics:
            listed.require_generations(topic)
        confirm(f"Delete all saved records of {join_first(topics)} from {directory}?", yes)

        with folder.open_for_run() as manifest:
            manifest.generations = [each for each in manifest.generations if each.topic not in topics]
            folder.commit_removals(manifest)
    print_notice(f"Removed {pluralize(len(set(topics)), 'topic')} from {directory}.")
