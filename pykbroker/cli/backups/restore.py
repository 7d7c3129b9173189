"""`pykbroker restore`: load a backup of `pykbroker backup` into a running cluster."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime

from pykbroker.base.text.words import closest_name, join_first, pluralize
from pykbroker.cli.common.client_options import CLUSTER, Cluster, parse_pairs
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_rows
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Generation, Manifest
from pykbroker.tools.backups.restore_plan import RestoreOptions
from pykbroker.tools.backups.restore_run import RestoreRun
from pykbroker.tools.backups.source import ACLS, PARTS, QUOTAS, is_excluded
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.record_files.atomic_files import reporting_file_errors


@command(
    "pykbroker restore /backup/kafka --dry-run",
    "pykbroker restore /backup/kafka --topic orders",
    "pykbroker restore /backup/kafka --topic orders --generation 1 --as orders-restored",
)
def restore(
    directory: str = argument("DIR"),
    topic: str | None = option(
        "NAME", "Restore only this topic and its groups' offsets. It may be a deleted one."
    ),
    generation: int | None = option(
        "N", "The generation of that topic, if the backup has several.", minimum=1
    ),
    new_name: str | None = option("--as NAME", "Restore that topic under this name."),
    include_deleted: bool = flag(
        "Also restore the saved records that retention or DeleteRecords had deleted."
    ),
    sets: tuple[str, ...] = option("--set NAME=VALUE", "Give each topic this setting; may be repeated."),
    unsets: tuple[str, ...] = option("--unset NAME", "Leave out this saved topic setting; may be repeated."),
    excluded_topics: tuple[str, ...] = option(
        "--exclude-topic PATTERN", "Leave out these topics, where * matches any text; may be repeated."
    ),
    without: tuple[str, ...] = option("", "Leave out this part; may be repeated.", choices=PARTS),
    dry_run: bool = flag("Only check the backup and the cluster, and show what would be restored."),
    cluster: Cluster = CLUSTER,
) -> None:
    """Restore a backup into a running broker or cluster.

    Records get new offsets, and each group continues with the same record. The command checks everything first, never
    overwrites records, and continues after an interruption if you run it again.
    """
    if topic is None and (generation is not None or new_name is not None):
        raise CommandError("--generation and --as need --topic", exit_code=2)
    changes = dict.fromkeys(unsets) | dict(parse_pairs("--set", sets))
    folder = BackupFolder(directory)

    with reporting_file_errors(directory):
        manifest = folder.read_manifest()
        if manifest is None or manifest.saved_ms is None:
            raise CommandError(f"{directory} has no complete backup; `pykbroker backup` creates one")
        if topic is None:
            topics = current_topics(manifest, excluded_topics)
        else:
            topics = {new_name or topic: choose_generation(manifest, topic, generation)}
        run = RestoreRun(
            cluster=cluster,
            folder=folder,
            topics=topics,
            acls=manifest.acls if topic is None and ACLS not in without else (),
            quotas=manifest.quotas if topic is None and QUOTAS not in without else (),
            options=RestoreOptions(without, include_deleted, changes),
        )
        with Progress(in_logs=True) as progress:
            run.check(progress.update)
        show_plan(run)
        if topic is None:
            show_what_is_left_out(manifest)
        if dry_run:
            print_notice(
                f"Nothing was restored. The backup passed all checks, and would add {describe(run)}."
            )
        else:
            execute(run)


def current_topics(manifest: Manifest, excluded: Collection[str]) -> dict[str, Generation]:
    return {
        name: each for name, each in manifest.current_generations().items() if not is_excluded(name, excluded)
    }


def choose_generation(manifest: Manifest, topic: str, number: int | None) -> Generation:
    generations = manifest.generations_of(topic)
    if not generations:
        closest = closest_name(topic, {each.topic for each in manifest.generations})
        raise CommandError(
            f"the backup has no topic {topic}" + (f"; did you mean {closest}?" if closest else "")
        )
    chosen = [each for each in generations if number in (None, each.number)]
    if len(chosen) == 1:
        return chosen[0]

    rows = [
        {
            "generation": each.number,
            "saved": format_time(each.saved_ms),
            "offsets": sum(saved.end_offset - saved.log_start_offset for saved in each.partitions),
            "ended_because": each.end_reason,
        }
        for each in generations
    ]
    print_rows(rows, "table")
    raise CommandError(f"choose one of these generations of topic {topic} with --generation")


def format_time(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms / 1000).astimezone().isoformat(timespec="seconds")


def show_plan(run: RestoreRun) -> None:
    rows = [
        {
            "topic": plan.name,
            "saved": format_time(plan.generation.saved_ms),
            "partitions": plan.partition_count,
            "records": sum(plan.counts.values()),
            "already_restored": sum(plan.restored.values()),
            "groups": len({each.group for each in plan.offsets}),
        }
        for plan in run.plans
    ]
    print_rows(rows, "table")
    for plan in run.plans:
        for notice in plan.notices:
            print_notice(notice)


def show_what_is_left_out(manifest: Manifest) -> None:
    ended = sorted({each.topic for each in manifest.generations if each.end_reason is not None})
    if ended:
        print_notice(
            f"The backup also has deleted topics or earlier generations, which need --topic: {join_first(ended)}."
        )
    print_notice("The backup has no SCRAM credentials. `pykbroker user` creates the users again.")


def describe(run: RestoreRun) -> str:
    plans = [each for each in run.plans if not each.is_complete]
    record_count = sum(sum(each.counts.values()) - sum(each.restored.values()) for each in plans)
    parts = [
        f"{pluralize(len(plans), 'topic')} with {pluralize(record_count, 'record')}",
        f"the offsets of {pluralize(len(run.offsets_by_group()), 'group')}",
    ]
    for noun, items in (("registry record", run.schema_records), ("quota", run.quotas), ("ACL", run.acls)):
        if items:
            parts.append(pluralize(len(items), noun))
    return ", ".join(parts)


def execute(run: RestoreRun) -> None:
    try:
        with Progress(in_logs=True) as progress:
            run.execute(progress.update)
    except BaseException:
        print_notice(
            "The restore is incomplete. Keep the clients away, and run the same command again to continue."
        )
        raise
    print_notice(f"Restored {describe(run)}.")
