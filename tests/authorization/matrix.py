"""Asks a broker each request as each user, and tells what came of it in words that can be compared.

`record.py` asks Apache Kafka once and keeps its answers in kafka-VERSION.json; test_acl_matrix.py asks pykbroker the same.
Of an answer counts what has to do with rights: all error codes, whether the names of things are shown, and which operations
it says are allowed.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Protocol

from pykbroker.core.security.operations import AclOperation
from tests.authorization.profiles import PREFIX, creations, profiles
from tests.authorization.requests import CASES, WIDE, Case, Names, request_of
from wire.catalog import apis
from wire.errors import ErrorCode
from wire.messages.create_acls import AclCreation
from wire.messages.create_topics import CreatableTopic, CreatableTopicConfig
from wire.messages.metadata import MetadataRequestTopic
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.schema import Message, WireStruct

HERE = Path(__file__).parent
ADMIN = "admin"
OTHERS = "others"
NOT_ASKED = -(2**31)
COORDINATORS = (0, 1)  # of groups and of transactions
IDENTITIES = ("name", "topic", "topic_name", "group_id", "transactional_id", "key", "resource_name")
AGAIN = {
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.CONCURRENT_TRANSACTIONS,
}

MESSAGES: dict[str, tuple[Message, Message]] = {
    request.name.removesuffix("Request"): (request, response) for request, response in apis().values()
}


class Broker(Protocol):
    """One that is asked. Its super user is ADMIN, and its other users are those of profiles.py."""

    async def ask(self, user: str, request: Any, version: int) -> Any:
        """The answer; None if the connection was closed instead."""

    async def pause(self) -> None:
        """Before something is asked again."""


Results = dict[str, dict[str, str]]
"""For each request its results, and the users that get each of them."""


async def ask(broker: Broker, api: str, version: int, **fields: Any) -> Any:
    """As the super user."""
    return await broker.ask(ADMIN, MESSAGES[api][0](**fields), version)


async def prepare(broker: Broker) -> None:
    rows = [AclCreation(**each) for each in creations()]
    answer = await ask(broker, "CreateAcls", 3, creations=rows)
    assert {each.error_code for each in answer.results} == {0}, answer
    found = 0
    while found < len(rows):
        answer = await ask(broker, "DescribeAcls", 3, **WIDE)
        found = sum(len(each.acls) for each in answer.resources)
        await broker.pause()
    for key_type in COORDINATORS:  # Kafka creates their topics when somebody looks for one
        while (await ask(broker, "FindCoordinator", 3, key="m", key_type=key_type)).error_code != 0:
            await broker.pause()


async def make(broker: Broker, name: str) -> Names:
    """A topic, and a group that has committed an offset of it, both of that name."""
    kept = CreatableTopicConfig(name="retention.ms", value="-1")  # the records are as old as the epoch
    wanted = CreatableTopic(name=name, num_partitions=1, replication_factor=1, configs=[kept])
    await ask(broker, "CreateTopics", 5, topics=[wanted], timeout_ms=10_000)
    while True:
        (topic,) = (await ask(broker, "Metadata", 10, topics=[MetadataRequestTopic(name=name)])).topics
        if topic.error_code == 0 and topic.partitions[0].leader_id >= 0:
            break
        await broker.pause()
    partition = OffsetCommitRequestPartition(partition_index=0, committed_offset=5)
    while True:
        row = OffsetCommitRequestTopic(name=name, partitions=[partition])
        fields = {"generation_id_or_member_epoch": -1, "member_id": "", "topics": [row]}
        answer = await ask(broker, "OffsetCommit", 8, group_id=name, **fields)
        if answer.topics[0].partitions[0].error_code == 0:
            return Names(name, topic.topic_id, name, name)
        await broker.pause()


async def collect(broker: Broker, versions: Callable[[str], set[int]]) -> Results:
    """versions: of an API that are asked."""
    await prepare(broker)
    there = await make(broker, f"{PREFIX}there")
    numbers = iter(range(1_000_000))
    results: Results = {}
    for case in CASES:
        for version in sorted(versions(case.api)):
            if not case.versions[0] <= version <= case.versions[1]:
                continue
            for exists in (True, False):
                if exists and case.is_new_group:
                    continue
                found: dict[str, list[str]] = defaultdict(list)
                for user in profiles():
                    names = there
                    if not exists:
                        absent = f"{PREFIX}absent-{next(numbers)}"
                        names = Names(absent, b"\1" * 16, absent, absent)
                    elif case.is_new:
                        names = await make(broker, f"{PREFIX}new-{next(numbers)}")
                    found[await outcome(broker, user, case, version, names)].append(user)
                results[f"{case} v{version}, {'there' if exists else 'absent'}"] = shortened(found)
    return results


async def outcome(broker: Broker, user: str, case: Case, version: int, names: Names) -> str:
    while True:
        request = request_of(case, MESSAGES[case.api][0], names)
        answer = await broker.ask(user, request, version)
        if answer is None:
            return "closed"
        told = sorted({*telling(answer, names)})
        if not any(each.endswith(f"={code.name}") for each in told for code in AGAIN):
            return " ".join(told)
        await broker.pause()


def telling(struct: Any, names: Names, path: str = "") -> Iterator[str]:
    """What an answer says, without the rows about other things."""
    for field in struct._group.fields:
        value = getattr(struct, field.name)
        place = f"{path}{field.name}"
        if field.name.endswith("error_code"):
            yield f"{place}={ErrorCode(value).name}"
        elif field.name.endswith("authorized_operations") and value != NOT_ASKED:
            yield f"{place}={'+'.join(each.name for each in AclOperation if value >> each & 1) or 'none'}"
        elif field.name in IDENTITIES and path:
            yield f"{place}={'shown' if value in names else 'hidden'}"
        elif isinstance(value, list):
            for row in value:
                if isinstance(row, WireStruct) and concerns(row, names):
                    yield from telling(row, names, f"{place}.")


def concerns(row: Any, names: Names) -> bool:
    """Rows without a name, or with a hidden one, do, too."""
    named = [getattr(row, each) for each in IDENTITIES if getattr(row, each, None)]
    return all(each in names or not each.startswith(PREFIX) for each in named)


def shortened(found: Mapping[str, list[str]]) -> dict[str, str]:
    """The users of the most common result are "others"."""
    most = max(found, key=lambda result: len(found[result]))
    return {
        result: OTHERS if result == most else " ".join(users)
        for result, users in sorted(found.items(), key=lambda each: -len(each[1]))
    }


def by_user(results: Mapping[str, str]) -> dict[str, str]:
    """The result of each user."""
    (common,) = [result for result, users in results.items() if users == OTHERS]
    told = {user: result for result, users in results.items() if users != OTHERS for user in users.split()}
    return {user: told.get(user, common) for user in profiles()}


def cells(results: Results) -> int:
    return len(results) * len(profiles())


def read(version: str) -> Results:
    found: Results = json.loads((HERE / f"kafka-{version}.json").read_text())
    return found


def write(version: str, results: Results) -> None:
    (HERE / f"kafka-{version}.json").write_text(json.dumps(results, indent=1) + "\n")
