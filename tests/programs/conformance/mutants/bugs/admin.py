"""Mutants of metadata, topic administration and configs."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

TOPICS = "pykbroker/server/controller/topic_admin.py"
METADATA = "pykbroker/api/handlers/metadata.py"
CONFIGS = "pykbroker/server/controller/config_admin.py"

BUGS = (
    Bug(
        "empty-list-means-all-topics",
        apis=("Metadata",),
        symptom="An empty topic list in Metadata returns all topics, in every version.",
        blind=True,
        edits=(
            Edit(
                METADATA,
                "if requested is None or (ctx.version == 0 and not requested and requested is not NO_TOPICS):",
                "if not requested:",
            ),
        ),
    ),
    Bug(
        "topics-appear-against-the-clients-wish",
        apis=("Metadata",),
        symptom="Metadata auto-creates a topic although the client disallows it.",
        similar_issue="streamnative/kop#273",
        blind=True,
        edits=(Edit(METADATA, "if request.allow_auto_topic_creation:", "if True:"),),
    ),
    Bug(
        "unknown-id-comes-back-as-zero",
        apis=("Metadata",),
        symptom="An unknown topic ID is returned as zero, so the client cannot tell which topic is unknown.",
        blind=True,
        edits=(
            Edit(
                METADATA,
                "_error(ErrorCode.UNKNOWN_TOPIC_ID, None, topic_id)",
                "_error(ErrorCode.UNKNOWN_TOPIC_ID, None)",
            ),
        ),
    ),
    Bug(
        "trial-of-a-topic-that-exists-succeeds",
        apis=("CreateTopics",),
        symptom="CreateTopics with validate_only succeeds for an existing topic.",
        similar_issue="redpanda-data/redpanda#7946",
        blind=True,
        edits=(
            Edit(
                TOPICS,
                "results = self._plan_topics(image, topics, defaults, unified)",
                "results = self._plan_topics(\n"
                "                    image.without_topics([each.name for each in topics if each.name in image.topics])\n"
                "                    if charge is None\n"
                "                    else image,\n"
                "                    topics,\n"
                "                    defaults,\n"
                "                    unified,\n"
                "                )",
            ),
        ),
    ),
    Bug(
        "a-topic-is-created-twice-at-once",
        apis=("CreateTopics",),
        symptom="Clients that create the same topic concurrently get unspecific errors.",
        similar_issue="KAFKA-7082",
        blind=True,
        edits=(
            Edit(
                TOPICS,
                "            async with self._writer.change_for_client() as image:\n"
                "                results = self._plan_topics(image, topics, defaults, unified)\n",
                "            seen = self._metadata.image\n"
                "            async with self._writer.change_for_client() as image:\n"
                "                results = self._plan_topics(seen, topics, defaults, unified)\n",
            ),
        ),
    ),
    Bug(
        "trial-of-more-partitions-makes-them",
        apis=("CreatePartitions",),
        symptom="CreatePartitions with validate_only adds the partitions.",
        similar_issue="IBM/sarama#1955",
        blind=True,
        edits=(Edit(TOPICS, "if added_by_topic and not validate_only:", "if added_by_topic:"),),
    ),
    Bug(
        "names-that-collide-are-taken",
        apis=("CreateTopics",),
        symptom="The topics a.b and a_b can both exist, and their metric names collide.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/controller/topic_creation_rules.py",
                "other = image.colliding_topic(name)",
                "other = None",
            ),
        ),
    ),
    Bug(
        "list-operations-do-not-see-the-default",
        apis=("IncrementalAlterConfigs",),
        symptom="Appending to a list setting that the topic does not override drops the default value.",
        similar_issue="KAFKA-9644",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/controller/config_changes.py",
                '(result.get(name) or default(name) or "")',
                '(result.get(name) or "")',
            ),
        ),
    ),
    Bug(
        "settings-changed-at-once-are-lost",
        apis=("IncrementalAlterConfigs",),
        symptom="When two clients change different settings of a topic concurrently, one change is lost.",
        blind=True,
        edits=(
            Edit(
                CONFIGS,
                (
                    "            async with self._writer.change_for_client(any_broker=True) as image:\n"
                    "                planned = plan_alteration(image, "
                ),
                (
                    "            async with self._writer.change_for_client(any_broker=True) as seen:\n"
                    "                pass\n"
                    "            async with self._writer.change_for_client(any_broker=True) as image:\n"
                    "                planned = plan_alteration(seen, "
                ),
            ),
            Edit(CONFIGS, "if stored != image.config(planned.entity):", "if False:"),
        ),
    ),
    Bug(
        "settings-without-a-type",
        apis=("DescribeConfigs",),
        symptom="DescribeConfigs reports type 0 for every setting, so tools cannot tell numbers from strings.",
        similar_issue="redpanda-data/redpanda#4170",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/describe_configs.py", "config_type=row.type_code,", "config_type=0,"
            ),
        ),
    ),
    Bug(
        "own-value-passes-for-the-default",
        apis=("DescribeConfigs",),
        symptom="A topic override that equals the default is reported as DEFAULT_CONFIG.",
        similar_issue="redpanda-data/redpanda#18275",
        blind=True,
        edits=(
            Edit(
                "pykbroker/config/topic.py",
                "if name in overrides:\n        synonyms",
                "if name in overrides and value != setting.default:\n        synonyms",
            ),
        ),
    ),
)
