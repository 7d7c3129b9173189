"""`pykbroker copy`: copy selected records to another topic, or dead letters to their origins, exactly once."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

from pykbroker.base.installation.collector import rare_collections
from pykbroker.base.text.words import join_first
from pykbroker.cli.common.client_options import CLUSTER, Cluster, parse_pairs
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.decoded_records import registry_client, schema_registry
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_line
from pykbroker.cli.records.partitioner_option import PARTITIONER
from pykbroker.cli.records.selection_options import TOPICS, UNTIL, WHERE
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.key_placement import KeyPlacer, Placement
from pykbroker.tools.client.topic_lookup import await_leaders, partitions_by_key, select_partitions
from pykbroker.tools.client.topic_patterns import find_topics
from pykbroker.tools.copying.copy_run import CopyRun
from pykbroker.tools.copying.expiry import ExpiryCheck
from pykbroker.tools.copying.job import Job, RoundKind, hash_selection
from pykbroker.tools.copying.preview import preview_round, reading_groups, require_write_permissions
from pykbroker.tools.copying.routing import Route, Router
from pykbroker.tools.copying.skips import Skips
from pykbroker.tools.copying.source_steps import SourceSteps
from pykbroker.tools.decoding.selection import Selection

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

ISOLATION_NOTE = (
    "Consumers without isolation.level=read_committed also get the records of an interrupted attempt."
)


@command(
    "pykbroker copy orders.DLT --to-origin --where 'header.error=bad deploy' --job fix-42",
    "pykbroker copy orders.DLT --to-origin --job fix-42 --rate 100 --execute",
    "pykbroker copy orders --to orders.debug --where customer.id=c3 --from '2h ago' --execute",
)
@rare_collections()
def copy(
    arguments: tuple[str, ...] = TOPICS,
    target: str | None = option("--to TOPIC", "The topic that gets the copies."),
    to_origin: bool = flag("Copy each dead letter to the topic and partition that its headers name."),
    conditions: tuple[str, ...] = WHERE,
    start: str | None = option(
        "--from WHERE",
        "Where a new job begins: beginning, an offset, -N for the last N of each partition, or a time. [beginning]",
    ),
    until: str | None = UNTIL,
    partitions: tuple[int, ...] = option("--partition N", "Copy only this partition; may be repeated. [all]"),
    job_name: str | None = option(
        "--job NAME", "The name under which the position is kept. [derived from the options]"
    ),
    dropped_headers: tuple[str, ...] = option(
        "--drop-header NAME", "Remove the headers with this name or pattern; may be repeated."
    ),
    set_headers: tuple[str, ...] = option(
        "--set-header NAME=VALUE", "Add or replace a header; may be repeated."
    ),
    partitioner: str | None = PARTITIONER,
    skipped: tuple[str, ...] = option(
        "--skip PARTITION:OFFSET",
        "Leave out a record, such as orders-0:17, or orders-0:17-20; may be repeated.",
    ),
    rate: int | None = option("N", "Copy at most N records per second.", minimum=1),
    allow_expired: bool = flag("Copy records even if the target's retention will delete them."),
    registry: str | None = schema_registry(
        "Decode keys and values for --where with the schemas in this registry."
    ),
    execute: bool = flag("Copy the records. Without this, it only counts them."),
    cluster: Cluster = CLUSTER,
) -> None:
    """Copy records to another topic, or resend dead letters.

    Each record is copied exactly once. After any interruption, the same command finishes the job. A later run copies only
    new records. It never deletes from the source. A TOPIC may be a pattern such as 'orders*'.
    """
    if to_origin == (target is not None):
        raise CommandError("give either --to TOPIC or --to-origin", exit_code=2)
    if to_origin and partitioner is not None:
        raise CommandError(
            "--to-origin keeps the original partitions, so it takes no --partitioner", exit_code=2
        )
    if job_name == "":
        raise CommandError("--job: the name is empty", exit_code=2)
    headers = [(name, os.fsencode(value)) for name, value in parse_pairs("--set-header", set_headers)]
    selection = Selection(conditions, registry_client(registry))
    skips = Skips(skipped)
    given_placement = None if partitioner is None else Placement(partitioner)
    placer = None if target is None else KeyPlacer(cluster, target, given_placement)

    # The job stores its partitioner instead. A user who adds --partitioner for a refused tombstone must not begin again.
    unordered = [sorted(set(each)) for each in (arguments, conditions, map(str, partitions), dropped_headers)]
    selection_hash = hash_selection([*unordered, target, set_headers])
    job = Job(cluster, job_name or selection_hash, selection_hash, start, until, target, placer)
    topics = await_leaders(
        cluster, [select_partitions(each, partitions) for each in find_topics(cluster, arguments)]
    )
    require_other_target(topics, target)
    skips.require_among(partitions_by_key(topics))
    steps = SourceSteps(
        cluster, selection, Router(cluster, Route(target, placer, dropped_headers, headers)), skips
    )
    expiry = None if target is None or allow_expired else ExpiryCheck(cluster, target)
    if execute:
        run_job(cluster, job, topics, steps, expiry, rate)
    else:
        preview_job(cluster, job, topics, steps, expiry)


def require_other_target(topics: Sequence[MetadataResponseTopic], target: str | None) -> None:
    """Refuse a pattern that happens to match the target, because each run would copy the copies of the previous one."""
    names = [each.name for each in topics]
    if target in names and len(names) > 1:
        raise CommandError(
            f"--to {target}: that topic is one of the sources too; name the sources without it", 2
        )


def preview_job(
    cluster: Cluster,
    job: Job,
    topics: Sequence[MetadataResponseTopic],
    steps: SourceSteps,
    expiry: ExpiryCheck | None,
) -> None:
    ranges, kind = job.plan_round(topics)
    selection = steps.selection
    with Progress() as progress:
        preview = preview_round(
            cluster, ranges, steps, expiry, lambda: progress.update(selection.describe_matches())
        )

    require_write_permissions(cluster, job, preview.counts)
    print_round(job, kind)
    advice = " Add --execute to copy them." if preview.counts and preview.first_obstacle is None else ""
    print_line(
        f"{selection.describe_matches()}{describe_targets(preview.counts)}.{describe_omitted(steps)}{advice}"
    )
    if preview.counts:
        print_readers(cluster, sorted(preview.counts))
        print_line(ISOLATION_NOTE)
    if preview.first_obstacle is not None:
        more = f". The copy would stop at {preview.obstacle_count - 1:,} more places" * (
            preview.obstacle_count > 1
        )
        raise CommandError(f"{preview.first_obstacle}{more}")


def print_readers(cluster: Cluster, targets: Sequence[str]) -> None:
    try:
        readers = reading_groups(cluster, targets)
    except CommandError as error:
        print_line(f"Every group that reads the target gets the copies. They cannot be listed: {error}.")
        return
    for topic, groups in readers.items():
        if groups:
            print_line(
                f"These groups read {topic}, and each of them gets the copies: {join_first(groups, 50)}."
            )


def run_job(
    cluster: Cluster,
    job: Job,
    topics: Sequence[MetadataResponseTopic],
    steps: SourceSteps,
    expiry: ExpiryCheck | None,
    rate: int | None,
) -> None:
    def show_progress(fraction: float) -> None:
        progress.update(f"{run.copied.total():,} records copied, {fraction:.0%}")

    def describe_copied() -> str:
        count = run.copied.total()
        return f"Job {job.name} has copied {count:,} record{'' if count == 1 else 's'}{describe_targets(run.copied)}"

    run = CopyRun(cluster, job, steps, expiry, rate, show_progress)
    try:
        with Progress() as progress:
            run.run(topics)
    except BaseException:
        if run.copied:
            print_notice(f"{describe_copied()}. It has not finished, and the same command continues it.")
        raise
    print_round(job, run.kind)
    print_line(f"{describe_copied()}. It has read {steps.selection.read_count:,}.{describe_omitted(steps)}")


def print_round(job: Job, kind: RoundKind) -> None:
    if kind is RoundKind.RESUMED:
        print_line(
            f"Job {job.name} was interrupted, so this covers only its remaining records, and no newer ones."
        )
    elif kind is RoundKind.LATER:
        print_line(f"Job {job.name} has run before, so this covers only the records that are new since then.")


def describe_targets(counts: Counter[str]) -> str:
    parts = [f"{count:,} for {topic}" for topic, count in counts.most_common()]
    if len(parts) > 1:
        parts[-1] = f"and {parts[-1]}"
    return f": {', '.join(parts)}" if parts else ""


def describe_omitted(steps: SourceSteps) -> str:
    skipped = f" --skip leaves out {steps.skipped_count:,}." if steps.skipped_count else ""
    return skipped + steps.selection.describe_undecoded()
