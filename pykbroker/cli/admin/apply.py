"""`pykbroker apply`: bring a cluster to the topics and schemas of a project's folder."""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.base.text.paths import parse_path
from pykbroker.base.text.words import join_first, pluralize
from pykbroker.cli.common.client_options import CLUSTER, YES, Cluster, confirm
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.decoded_records import REGISTRY_VARIABLE, registry_client, schema_registry
from pykbroker.cli.common.options import argument, flag
from pykbroker.cli.common.tables import print_line
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.project.folder import ProjectFolder, read_folder
from pykbroker.tools.project.plan import Plan
from pykbroker.tools.project.schema_plan import SchemaPlanner
from pykbroker.tools.project.topic_plan import TopicPlanner, wait_until_visible
from pykbroker.tools.project.topics_file import FILE_NAME, DeclaredTopic


@command(
    "pykbroker apply kafka/",
    "pykbroker apply kafka/ --check --bootstrap-server prod:9092 --schema-registry https://registry:8081",
)
def apply(
    folder: str = argument("DIR"),
    check: bool = flag("Change nothing, and exit with 1 if there is a difference."),
    yes: bool = YES,
    fit_replicas: bool = flag(
        "For a development broker: lower replication factors and min.insync.replicas to the number of brokers."
    ),
    registry_url: str | None = schema_registry("The registry for the folder's schemas."),
    cluster: Cluster = CLUSTER,
) -> int:
    """Create and update the topics and schemas of a folder.

    It shows the plan and asks first. It never loads records, and never deletes a topic, a schema or a setting. See
    `pykbroker manual project-folder`.
    """
    project = read_project(folder)
    registry = registry_client(registry_url)
    if project.schemas and registry is None:
        raise CommandError(f"{folder} has schemas; give --schema-registry URL or {REGISTRY_VARIABLE}", 2)

    plan = Plan()
    topics = fit_topics(project.topics, len(cluster.nodes())) if fit_replicas else project.topics
    # Schemas come first, so that no producer finds a new topic without its schema.
    if registry is not None:
        SchemaPlanner(plan, registry).add(project.schemas)
    TopicPlanner(plan, cluster, is_read_only=check).add(topics)

    for notice in plan.notices:
        print_notice(notice)
    for line in plan.lines:
        print_line(line)
    if not plan.lines:
        print_line(f"The cluster matches {folder}.")
        return 0
    if check:
        return 1
    if plan.problem_count:
        raise CommandError(
            f"nothing was changed, because of {pluralize(plan.problem_count, 'problem')} marked with !"
        )

    confirm("Apply these changes?", yes)
    for step in plan.steps:
        print_line(step())
    if remaining := wait_until_visible(cluster, topics):
        raise CommandError(f"the changes were made, but the cluster still differs: {remaining[0]}")
    return 0


def read_project(folder: str) -> ProjectFolder:
    try:
        project = read_folder(parse_path(folder))
    except OSError as error:
        raise CommandError(f"{error.filename or folder}: {error.strerror}") from None
    except ValueError as error:
        raise CommandError(f"{folder}: {error}") from None
    if not project.topics and not project.schemas:
        raise CommandError(f"{folder} has no schemas, and no topics in {FILE_NAME}")
    return project


def fit_topics(topics: Mapping[str, DeclaredTopic], broker_count: int) -> dict[str, DeclaredTopic]:
    fitted = {name: topic.fitted_to(broker_count) for name, topic in topics.items()}
    if lowered := [name for name in topics if fitted[name] != topics[name]]:
        print_notice(
            f"Lowering the replication of {join_first(lowered)} to fit {pluralize(broker_count, 'broker')}."
        )
    return fitted
