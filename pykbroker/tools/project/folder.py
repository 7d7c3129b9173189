"""Sorts the entries of a project's folder into topics, schemas and files of records.

Every entry must have a purpose, because a misspelled name would otherwise leave a topic without its schema or its records.
For the same reason, a folder with topics.toml may have files only for the topics that it declares.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from pykbroker.base.text.words import closest_name
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_files.import_source import spark_parts
from pykbroker.tools.client.record_files.segment_files import LOG_DIRECTORY, segments_in
from pykbroker.tools.client.topic_requests import is_typo
from pykbroker.tools.project.schemas import DeclaredSchema, read_schemas
from pykbroker.tools.project.topics_file import FILE_NAME, DeclaredTopic, read_topics

RECORD_FILE = re.compile(r"(.+)\.(?:jsonl?|ndjson|csv|tsv|txt|parquet)", re.IGNORECASE)
SCHEMA_FILE = re.compile(r"(.+?)(\.avsc|\.proto|\.schema\.json)", re.IGNORECASE)
SUBJECT = re.compile(r"(.+)-(?:key|value)")
NOT_DATA = re.compile(r"[._].*|README.*", re.IGNORECASE)
"""The entries that are skipped, unless they have records."""
NEVER_DATA = re.compile(r"\..*|(_|README).*\.txt", re.IGNORECASE)
"""Those of them that are skipped even with the suffix of a file of records."""
SKIP_HINT = "begin its name with _ to skip it"


class ProjectFolder(NamedTuple):
    """The contents of a folder.

    Attributes:
        schemas: By subject, each after those that it imports.
        record_files: Pairs of a topic and a path. The path of exported segments is the folder itself.
    """

    topics: Mapping[str, DeclaredTopic]
    schemas: Mapping[str, DeclaredSchema]
    record_files: list[tuple[str, str]]


def read_folder(folder: str) -> ProjectFolder:
    """Read the topics and the schemas, and list the files of records. Raise StartError or OSError."""
    names = sorted(os.listdir(folder))
    has_topics_file = FILE_NAME in names
    topics = read_topics(os.path.join(folder, FILE_NAME)) if has_topics_file else {}
    subject_files = find_subject_files(folder, names, topics)
    schemas = read_schemas(subject_files)

    others = [name for name in names if name != FILE_NAME and not holds_schema(folder, name, schemas)]
    if has_topics_file:  # Without it, _orders.jsonl has the records of the topic _orders.
        others = [name for name in others if not NOT_DATA.fullmatch(name) or Path(name).stem in topics]
    record_files = list(dict.fromkeys(find_record_files(folder, others, topics)))

    schema_files = [(subject.rpartition("-")[0], path) for subject, path in subject_files.items()]
    with_records = [topic for topic, _ in record_files]
    for topic, path in (*schema_files, *record_files):
        if has_topics_file and topic not in topics:
            raise CommandError(
                f"{path}: {FILE_NAME} has no topic {topic}; {suggest_topic(topic, path, topics)}"
            )
        similar = [each for each in with_records if is_typo(topic, each)]
        if similar and topic not in (*topics, *with_records):
            raise CommandError(
                f"{path}: there is no topic {topic}; did you mean {similar[0]}? If not, declare both in {FILE_NAME}"
            )
    return ProjectFolder(topics, schemas, record_files)


def suggest_topic(topic: str, path: str, declared: Collection[str]) -> str:
    subject = SUBJECT.fullmatch(topic)
    if subject and subject[1] in declared and path.lower().endswith(".json"):
        return f"if this is a JSON Schema, name it {topic}.schema.json"
    closest = closest_name(topic, declared)
    return f"did you mean {closest}?" if closest else f'add ["{topic}"] there'


def find_subject_files(folder: str, names: list[str], topics: Collection[str]) -> dict[str, str]:
    """Return the path of each TOPIC-key and TOPIC-value."""
    paths: dict[str, str] = {}
    for name in names:
        file = SCHEMA_FILE.fullmatch(name)
        subject = SUBJECT.fullmatch(file[1]) if file else None
        if subject is None or (NOT_DATA.fullmatch(name) and subject[1] not in topics):
            continue
        path = os.path.join(folder, name)
        if subject[0] in paths:
            raise CommandError(f"{path}: {paths[subject[0]]} is also the schema of {subject[0]}; remove one")
        paths[subject[0]] = path
    return paths


def holds_schema(folder: str, name: str, schemas: Mapping[str, DeclaredSchema]) -> bool:
    """Return whether an entry is one of the schemas, or a directory with an imported one."""
    entry = Path(os.path.abspath(folder), name)
    return any(declared.path.is_relative_to(entry) for declared in schemas.values())


def find_record_files(folder: str, names: list[str], topics: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the topic and the path of each of these entries. Raise CommandError for one that has no records."""
    for name in names:
        path = os.path.join(folder, name)
        partition = LOG_DIRECTORY.fullmatch(name)
        may_have_records = not (NEVER_DATA.fullmatch(name) or SCHEMA_FILE.fullmatch(name))
        if partition and os.path.isdir(path) and segments_in(path):
            yield partition[1], folder
        elif may_have_records and (topic := topic_of(path)) is not None:
            yield topic, path
        elif os.path.isdir(path) and not os.listdir(path):
            continue  # An export has such a directory for an empty partition.
        elif not NOT_DATA.fullmatch(name):
            raise CommandError(f"{path}: {explain_unknown_file(name, topics)}")


def explain_unknown_file(name: str, topics: Collection[str]) -> str:
    schema_file = SCHEMA_FILE.fullmatch(name)
    suffix = schema_file[2] if schema_file else ".avsc"
    valid = [f"{topic}-{part}{suffix}" for topic in topics for part in ("key", "value")]
    if schema_file and schema_file[1] in topics:
        valid = [f"{schema_file[1]}-value{suffix}"]
    if schema_file:
        problem = f"no schema imports it, and it is not named TOPIC-value{suffix} or TOPIC-key{suffix}"
        fix = "rename it"
    else:
        valid += [FILE_NAME, *(f"{topic}.jsonl" for topic in topics)]
        problem = (
            f"it is not JSON, CSV, text, Parquet, a folder of parts or segments, a schema or {FILE_NAME}"
        )
        fix = "convert it"
    if closest := closest_name(name.lower(), valid):
        return f"{problem}; did you mean {closest}? Otherwise {SKIP_HINT}"
    return f"{problem}; {fix}, or {SKIP_HINT}"


def topic_of(path: str) -> str | None:
    """Return the topic that a file or a folder of Spark's parts is named after, or None for anything else."""
    name = os.path.basename(os.path.abspath(path))
    if os.path.isdir(path) and not spark_parts(path):
        return None
    if named := RECORD_FILE.fullmatch(name):
        return named[1]
    return name if os.path.isdir(path) else None
