"""`pykbroker restore`: load a backup of `pykbroker backup` into a running cluster."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from datetime import datetime
from itertools import chain

from pykbroker.base.text.words import join_first, pluralize
from pykbroker.cli.common.client_options import CLUSTER, Cluster, parse_pairs
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_rows
from pykbroker.core.security.operations import AclOperation
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.group_restore import GroupOffsets, find_offsets, require_idle, set_offsets
from pykbroker.tools.backups.manifest import Generation, Manifest
from pykbroker.tools.backups.restore_plan import RestoreOptions, TopicPlan
from pykbroker.tools.backups.restore_run import RestoreRun
from pykbroker.tools.backups.schemas import copies_of_registry
from pykbroker.tools.backups.source import ACLS, GROUPS, PARTS, QUOTAS, SCHEMAS, is_excluded
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.permissions import require_permissions
from pykbroker.tools.client.record_files.atomic_files import reporting_file_errors
from pykbroker.tools.registry.records import TOPIC as SCHEMAS_TOPIC

LATER_POSITIONS_NOTICE = (
    "A position that an application has stored itself since the backup lies beyond the restored end. Reset it before"
    " producers start, or the application skips new records."
)


@command(
    "pykbroker restore /backup/kafka --dry-run",
    "pykbroker restore /backup/kafka --topic orders",
    "pykbroker restore /backup/kafka --topic orders --generation 1 --as orders-restored",
    "pykbroker restore /backup/kafka --group billing",
)
def restore(
    directory: str = argument("DIR"),
    topic: str | None = option(
        "NAME", "Restore only this topic, with its schemas and its groups' offsets. It may be a deleted one."
    ),
    generation: int | None = option(
        "N", "The generation of that topic, if the backup has several.", minimum=1
    ),
    new_name: str | None = option("--as NAME", "Restore that topic under this name."),
    groups: tuple[str, ...] = option(
        "--group NAME",
        "Restore only this group's offsets, and no records. It may be a deleted one; may be repeated.",
    ),
    include_deleted: bool = flag(
        "Also restore the saved records and groups' offsets that the cluster had deleted."
    ),
    skip_damaged: bool = flag("Leave out the damaged records of the backup, and restore the others."),
    sets: tuple[str, ...] = option(
        "--set [TOPIC:]NAME=VALUE", "Give that topic, or each topic, this setting; may be repeated."
    ),
    unsets: tuple[str, ...] = option(
        "--unset [TOPIC:]NAME", "Use the cluster's default for this topic setting; may be repeated."
    ),
    excluded_topics: tuple[str, ...] = option(
        "--exclude-topic PATTERN", "Leave out these topics, where * matches any text; may be repeated."
    ),
    without: tuple[str, ...] = option("", "Leave out this part; may be repeated.", choices=PARTS),
    dry_run: bool = flag("Only check the backup and the cluster, and show what would be restored."),
    cluster: Cluster = CLUSTER,
) -> None:
    """Restore a backup into a running broker or cluster.

    On pykbroker, records keep their offsets. Each group continues with the same record. The command checks everything
    first, never overwrites records, and continues after an interruption if you run it again.
    """
    if topic is None and (generation is not None or new_name is not None):
        raise CommandError("--generation and --as need --topic", exit_code=2)
    if groups and (sets or unsets or GROUPS in without):
        raise CommandError(
            f"--group cannot be combined with --set, --unset or --without {GROUPS}", exit_code=2
        )
    if SCHEMAS in without:
        excluded_topics += (SCHEMAS_TOPIC,)
    changes = dict.fromkeys(unsets) | dict(parse_pairs("--set", sets))
    options = RestoreOptions(without, include_deleted, skip_damaged, changes)
    folder = BackupFolder(directory)

    with reporting_file_errors(directory):
        manifest = folder.read_complete_manifest()
        if topic is None:
            topics = current_topics(manifest, excluded_topics)
        else:
            topics = {new_name or topic: choose_generation(manifest, topic, generation)}
        require_restored_topics(changes, topics)
        if groups:
            restore_groups(cluster, find_offsets(cluster, folder, topics, groups, options), dry_run)
            return

        needs_schemas = topic not in (None, SCHEMAS_TOPIC) and not is_excluded(SCHEMAS_TOPIC, excluded_topics)
        schemas = copies_of_registry(manifest) if needs_schemas else []
        run = RestoreRun(
            cluster=cluster,
            folder=folder,
            topics=topics,
            acls=manifest.acls if topic is None and ACLS not in without else (),
            quotas=manifest.quotas if topic is None and QUOTAS not in without else (),
            used_schemas=schemas,
            options=options,
        )
        with Progress(in_logs=True) as progress:
            run.check(progress.update)
        show_plan(run)
        if topic is None:
            show_what_is_left_out(manifest, topics.values(), include_deleted)
        if dry_run:
            print_notice(
                f"Nothing was restored. The backup passed all checks, and would add {describe(run)}."
            )
        else:
            execute(run)


def current_topics(manifest: Manifest, excluded: Collection[str]) -> dict[str, Generation]:
    return {
        name: each
        for name, each in manifest.current_generations().items()
        if not (each.is_excluded or is_excluded(name, excluded))
    }


def require_restored_topics(setting_names: Collection[str], topics: Collection[str]) -> None:
    for name in setting_names:
        topic, colon, _ = name.partition(":")
        if colon and topic not in topics:
            raise CommandError(f"{name}: this command restores no topic {topic}", exit_code=2)


def restore_groups(cluster: Cluster, offsets: GroupOffsets, dry_run: bool) -> None:
    topics = {topic: [AclOperation.READ] for rows in offsets.values() for topic, _ in rows}
    require_permissions(cluster, topics, offsets)
    require_idle(cluster, offsets)
    table = [
        {"group": group, "topic": topic, "partition": each.partition, "offset": each.offset}
        for group, rows in offsets.items()
        for topic, each in rows
    ]
    print_rows(table, "table")

    what = f"the offsets of {pluralize(len(offsets), 'group')}"
    if dry_run:
        print_notice(f"Nothing was restored. The backup passed all checks, and would set {what}.")
    else:
        set_offsets(cluster, offsets)
        print_notice(f"Restored {what}.")


def choose_generation(manifest: Manifest, topic: str, number: int | None) -> Generation:
    generations = manifest.require_generations(topic)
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
            "records": plan.record_count,
            "already_restored": plan.restored_count,
            "groups": len({each.group for each in plan.saved_offsets}),
        }
        for plan in run.plans
    ]
    print_rows(rows, "table")
    for notice in chain(run.notices, *(each.notices for each in run.plans)):
        print_notice(notice)

    unfinished = [each for each in run.plans if not each.is_complete]
    show_kept_defaults(unfinished)
    show_changed_offsets(unfinished)
    if unfinished:
        print_notice(LATER_POSITIONS_NOTICE)


def show_kept_defaults(plans: Iterable[TopicPlan]) -> None:
    topics = defaultdict(list)
    for plan in plans:
        for name, value in plan.kept_defaults.items():
            topics[f"{name}={value}"].append(plan.name)
    for setting, names in topics.items():
        print_notice(
            f"These topics get {setting}, which was the default of their cluster: {join_first(names)}."
        )


def show_changed_offsets(plans: Iterable[TopicPlan]) -> None:
    lines = [
        f"The records of {plan.name}-{number} get new offsets: its end offset was {partition.offsets.stop},"
        f" and becomes {partition.new_end(plan.keeps_offsets)}."
        for plan in plans
        for number, partition in enumerate(plan.partitions)
        if partition.new_end(plan.keeps_offsets) != partition.offsets.stop
    ]
    for line in lines:
        print_notice(line)
    if lines:
        print_notice(
            "The groups' offsets are translated. An application that stores offsets itself, as Flink, Spark and some"
            " connectors do, would skip records of these partitions, so reset its positions. Only a restore that begins on"
            " current pykbroker brokers keeps the offsets."
        )


def show_what_is_left_out(
    manifest: Manifest, restored: Collection[Generation], includes_deleted: bool
) -> None:
    if ended := sorted({each.topic for each in manifest.generations if each.end_reason is not None}):
        print_notice(
            f"The backup also has deleted topics or earlier generations, which need --topic: {join_first(ended)}."
        )
    if excluded := [name for name, each in manifest.current_generations().items() if each.is_excluded]:
        print_notice(
            f"The last backup excluded these topics, so their older copies need --topic: {join_first(excluded)}."
        )
    if outdated := [each.topic for each in restored if each.saved_ms != manifest.saved_ms]:
        print_notice(
            "The last backup did not save these topics, so their records and groups' offsets are older:"
            f" {join_first(outdated)}."
        )
    deleted_groups = {
        each.group for saved in restored for each in saved.offsets if each.deleted_ms is not None
    }
    if deleted_groups and not includes_deleted:
        print_notice(
            f"The backup also has deleted offsets, which need --group: {join_first(sorted(deleted_groups))}."
        )
    print_notice("The backup has no SCRAM credentials. `pykbroker user` creates the users again.")


def describe(run: RestoreRun) -> str:
    plans = [each for each in run.plans if not each.is_complete]
    record_count = sum(each.record_count - each.restored_count for each in plans)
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
            run.execute(progress.update, progress.notice)
    except BaseException:
        print_notice(
            "The restore is incomplete. Keep the clients away, and run the same command again to continue."
        )
        raise
    print_notice(f"Restored {describe(run)}.")
