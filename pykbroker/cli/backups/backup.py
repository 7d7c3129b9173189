"""`pykbroker backup`: save the topics, offsets, ACLs, quotas and schemas of a running cluster."""

from __future__ import annotations

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.times import RELATIVE_TIME, parse_time
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, option
from pykbroker.cli.common.progress import Progress
from pykbroker.tools.backups.backup_run import BackupOptions, BackupRun
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.source import PARTS, SCHEMAS
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.record_files.atomic_files import reporting_file_errors
from pykbroker.tools.registry.records import TOPIC as SCHEMAS_TOPIC

FIRST_RUN_NOTICE = "No client can read SCRAM credentials, so the backup has no users."


@command(
    "pykbroker backup /backup/kafka",
    "pykbroker backup /backup/kafka --keep 30d --exclude-topic 'tmp-*'",
)
def backup(
    directory: str = argument("DIR"),
    keep: str | None = option(
        "AGE",
        "Remove from the backup what the cluster deleted longer ago than this, such as 30d. [keep everything]",
    ),
    excluded_topics: tuple[str, ...] = option(
        "--exclude-topic PATTERN", "Leave out these topics, where * matches any text; may be repeated."
    ),
    without: tuple[str, ...] = option("", "Leave out this part; may be repeated.", choices=PARTS),
    transaction_wait: int | None = option(
        "SECONDS", "How long to wait for open transactions. [until their own timeout]", minimum=0
    ),
    cluster: Cluster = CLUSTER,
) -> None:
    """Back up a running broker or cluster.

    The backup has the topics with their settings and committed records, the groups' offsets, the ACLs, the quotas and the
    registry's schemas. A later run into the same directory copies only what is new. If anything cannot be saved, the
    command saves the rest and exits with 1.
    """
    if SCHEMAS in without:
        excluded_topics += (SCHEMAS_TOPIC,)
    transaction_wait_ms = None if transaction_wait is None else transaction_wait * 1000
    options = BackupOptions(excluded_topics, without, transaction_wait_ms, parse_keep(keep))
    folder = BackupFolder(directory)
    with (
        reporting_file_errors(directory),
        folder.open_for_run() as manifest,
        Progress(in_logs=True) as progress,
    ):
        is_first_run = manifest.saved_ms is None
        run = BackupRun(cluster, folder, manifest, options)
        try:
            run.run(progress.update)
        finally:
            # A run that fails may have committed a deletion, which no later one reports.
            for notice in run.notices:
                progress.notice(notice)

    records = pluralize(run.record_count, "new record")
    print_notice(f"Saved {pluralize(run.topic_count, 'topic')} with {records} to {directory}.")
    if is_first_run:
        print_notice(FIRST_RUN_NOTICE)
    for line in run.problems:
        print_notice(line)
    if run.problems:
        raise CommandError(
            f"the backup had {pluralize(len(run.problems), 'problem')}, and saved everything else"
        )


def parse_keep(age: str | None) -> int | None:
    """Return the time that lies this long ago."""
    if age is None:
        return None
    try:
        if not RELATIVE_TIME.fullmatch(age):
            raise ValueError("give a duration such as 12h or 30d")
        return parse_time(age, SystemClock().now_ms())
    except ValueError as error:
        raise CommandError(f"--keep {age}: {error}", exit_code=2) from None
