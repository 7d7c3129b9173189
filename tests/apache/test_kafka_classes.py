"""Compare our encoding of every message version with that of Kafka's own Java classes.

Kafka must read our bytes as the same values, write them back as the same bytes, and build an equal message from the values
alone. This covers Kafka 4.4.0 and 3.9.2, except for the versions that 4.x has changed, which we declare as in 4.x. The
tests are skipped if Java or the jars are missing.
"""

from __future__ import annotations

import base64
import json
from random import Random
from typing import Any, NamedTuple
from zipfile import ZipFile

import pytest

from pykbroker.cli.kafka_scripts.java_errors import java_exception
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import jars
from tests.programs.message_facts.make import definitions
from tests.support.paths import ROOT
from tests.support.wire.kafka_classes import JsonFormat, reread
from tests.support.wire.kafka_definitions import CHANGED_IN_KAFKA_4, CURRENT, OLD, DefinedVersion, defined
from tests.support.wire.message_samples import by_name, random_object
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest, FetchTopic

ROUNDS = 3
EXCLUDED = {CURRENT: set(), OLD: CHANGED_IN_KAFKA_4}
# The suffix of the Java class name.
JAVA_SUFFIXES = {"request": "Data", "response": "Data", "header": "Data"}


class Case(NamedTuple):
    """A message and our encoding of it."""

    defined: DefinedVersion
    instance: Any
    data: bytes

    @property
    def label(self) -> str:
        return f"{self.defined.name} v{self.defined.version}"

    def as_json(self, records: bool) -> dict[str, Any]:
        message = by_name(self.defined.name)
        version = self.defined.version
        return JsonFormat(version, message.flexible_version(version), records).encode(message, self.instance)

    def job(self) -> dict[str, Any]:
        definition = self.defined.definition
        return {
            "class": definition["name"] + JAVA_SUFFIXES.get(definition["type"], ""),
            "version": self.defined.kafka_version,
            "bytes": base64.b64encode(self.data).decode(),
            "value": self.as_json(records=True),
        }

    def differences(self, result: dict[str, Any]) -> list[str]:
        """Return how the result of Kafka's class differs from this case."""
        if "value" not in result:
            return [f"{self.label}: {result}"]
        built, again = (base64.b64decode(result[name]) for name in ("built", "bytes"))
        found = []
        if result["left"] or again != self.data:
            found.append(f"{self.label}: {again.hex()} and {result['left']} bytes for {self.data.hex()}")
        if result["value"] != self.as_json(records=False):
            found.append(f"{self.label}: {result['value']} for {self.as_json(records=False)}")
        message = by_name(self.defined.name)
        theirs = without_unknown_tags(self.instance)
        if message.parse(self.defined.version, built) != (theirs, len(built)):
            found.append(f"{self.label}: {built.hex()} is not {theirs}")
        return found


def without_unknown_tags(instance: Any) -> Any:
    """Return a copy without unknown tags, which the JSON format cannot carry."""
    if isinstance(instance, list):
        return [without_unknown_tags(element) for element in instance]
    if not hasattr(instance, "_group"):
        return instance
    return instance._group(
        **{
            field.name: without_unknown_tags(getattr(instance, field.name))
            for field in instance._group.fields
        }
    )


def cases(release: str) -> list[Case]:
    random = Random(release)
    result = []
    for each in defined(release):
        if (each.name, each.version) in EXCLUDED[release]:
            continue
        message = by_name(each.name)
        for _ in range(ROUNDS):
            obj = random_object(message, each.version, message.flexible_version(each.version), random)
            result.append(Case(each, obj, b"".join(message.build(each.version, obj))))
    return result


def run_in_kafka(release: str, jobs: list[dict[str, Any]]) -> list[dict[str, Any]]:
    try:
        return reread(release, jobs)
    except Unavailable as reason:
        pytest.skip(str(reason))


@pytest.mark.slower
@pytest.mark.parametrize("release", [CURRENT, OLD])
def test_kafka_reads_the_same_values_and_writes_the_same_bytes(release: str) -> None:
    wanted = cases(release)
    results = run_in_kafka(release, [case.job() for case in wanted])
    wrong = [text for case, result in zip(wanted, results, strict=True) for text in case.differences(result)]
    assert wrong[:5] == []


@pytest.mark.slower
def test_every_defined_version_is_compared() -> None:
    compared = {(case.defined.name, case.defined.version) for release in EXCLUDED for case in cases(release)}
    assert compared == {(each.name, each.version) for release in EXCLUDED for each in defined(release)}


@pytest.mark.slower
def test_comparison_detects_differences() -> None:
    (each,) = (each for each in defined(CURRENT) if (each.name, each.version) == ("FetchRequest", 12))
    right = FetchRequest(max_wait_ms=5, topics=[FetchTopic(topic="t")])
    data = b"".join(FetchRequest.build(12, right))
    good = Case(each, right, data)
    other = FetchRequest(max_wait_ms=6, topics=[FetchTopic(topic="t")])
    renamed = DefinedVersion(each.name, each.version, {"name": "NoSuchMessage", "type": "data"}, 12)
    bad = [
        Case(each, other, data),
        Case(each, right, data + b"\0"),
        Case(each, right, data[:-1]),
        Case(each._replace(kafka_version=17), right, data),
        Case(renamed, right, data),
    ]
    results = run_in_kafka(CURRENT, [case.job() for case in [good, *bad]])
    assert good.differences(results[0]) == []
    assert all(case.differences(result) for case, result in zip(bad, results[1:], strict=True))
    assert "missing" in results[-1]


@pytest.mark.slower
@pytest.mark.parametrize("release", [CURRENT, OLD])
def test_definition_tables_match_the_jars(release: str) -> None:
    try:
        folder = jars(f"kafka-{release}")
    except Unavailable as reason:
        pytest.skip(str(reason))
    theirs = definitions(
        sorted([*folder.glob("kafka-clients-*"), *folder.glob("kafka-*-coordinator-[0-9]*")])
    )
    text = (ROOT / f"tests/programs/message_facts/kafka-{release}.json").read_text()
    assert json.loads(text)["messages"] == theirs


@pytest.mark.slower
def test_scripts_name_exception_classes_that_kafka_has() -> None:
    try:
        (jar,) = jars(f"kafka-{CURRENT}").glob("kafka-clients-*")
    except Unavailable as reason:
        pytest.skip(str(reason))
    with ZipFile(jar) as archive:
        classes = {name.removesuffix(".class").replace("/", ".") for name in archive.namelist()}
    assert {java_exception(code) for code in ErrorCode if code} <= classes
