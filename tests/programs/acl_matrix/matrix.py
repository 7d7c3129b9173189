"""Send every request as every user, and reduce each response to a string that can be compared.

record.py stores Apache Kafka's results in kafka-VERSION.json, and test_acl_matrix.py compares pykbroker's with them. A
result contains what authorization affects: all error codes, whether resource names are shown, and the authorized operations.
"""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import trio

from pykbroker.core.security.operations import AclOperation
from pykbroker.testing.simulated.client import Client
from tests.programs.acl_matrix.profiles import PREFIX, acl_creations, profiles
from tests.programs.acl_matrix.requests import CASES, MATCH_ALL_ACLS, Case, Names, request_of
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
NOT_REQUESTED = -(2**31)
COORDINATORS = (0, 1)  # the key types of groups and transactions
NAME_FIELDS = ("name", "topic", "topic_name", "group_id", "transactional_id", "key", "resource_name")
RETRIABLE = {
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.CONCURRENT_TRANSACTIONS,
}

MESSAGES: dict[str, tuple[Message, Message]] = {
    request.name.removesuffix("Request"): (request, response) for request, response in apis().values()
}


class Broker(ABC):
    """A broker under test. Its super user is ADMIN, and its other users are those of profiles.py."""

    def __init__(self) -> None:
        self._clients: dict[str, Client] = {}

    @abstractmethod
    async def connect(self, user: str) -> Client: ...

    async def send(self, user: str, request: Any, version: int) -> Any:
        """Send a request as the user. Return the response, or None if the broker closed the connection."""
        if user not in self._clients:
            self._clients[user] = await self.connect(user)
        api = request._group.name.removesuffix("Request")
        fields = {name: getattr(request, name) for name in request._group.slots}
        try:
            return await self._clients[user].request(api, version, **fields)
        except trio.BrokenResourceError:
            del self._clients[user]
            return None

    @abstractmethod
    async def pause(self) -> None:
        """Wait before a request is retried."""


Results = dict[str, dict[str, str]]
"""For each request, its distinct results and the users that get each of them."""


async def call_as_admin(broker: Broker, api: str, version: int, **fields: Any) -> Any:
    """Send a request as the super user."""
    return await broker.send(ADMIN, MESSAGES[api][0](**fields), version)


async def prepare(broker: Broker) -> None:
    """Create the ACLs of all users, and wait until they apply and the coordinators exist."""
    rows = [AclCreation(**each) for each in acl_creations()]
    response = await call_as_admin(broker, "CreateAcls", 3, creations=rows)
    assert {each.error_code for each in response.results} == {0}, response
    found = 0
    while found < len(rows):
        response = await call_as_admin(broker, "DescribeAcls", 3, **MATCH_ALL_ACLS)
        found = sum(len(each.acls) for each in response.resources)
        await broker.pause()
    for key_type in COORDINATORS:  # Kafka creates their topics at the first FindCoordinator
        while (await call_as_admin(broker, "FindCoordinator", 3, key="m", key_type=key_type)).error_code != 0:
            await broker.pause()


async def create_resources(broker: Broker, name: str) -> Names:
    """Create a topic, and a group of the same name with a committed offset for it."""
    retention = CreatableTopicConfig(name="retention.ms", value="-1")  # the records have timestamp 0
    topic_spec = CreatableTopic(name=name, num_partitions=1, replication_factor=1, configs=[retention])
    await call_as_admin(broker, "CreateTopics", 5, topics=[topic_spec], timeout_ms=10_000)
    while True:
        (topic,) = (
            await call_as_admin(broker, "Metadata", 10, topics=[MetadataRequestTopic(name=name)])
        ).topics
        if topic.error_code == 0 and topic.partitions[0].leader_id >= 0:
            break
        await broker.pause()
    partition = OffsetCommitRequestPartition(partition_index=0, committed_offset=5)
    while True:
        row = OffsetCommitRequestTopic(name=name, partitions=[partition])
        fields = {"generation_id_or_member_epoch": -1, "member_id": "", "topics": [row]}
        response = await call_as_admin(broker, "OffsetCommit", 8, group_id=name, **fields)
        if response.topics[0].partitions[0].error_code == 0:
            return Names(name, topic.topic_id, name, name)
        await broker.pause()


async def collect(broker: Broker, versions: Callable[[str], set[int]]) -> Results:
    """Run every case as every user. `versions` returns the versions of an API to test."""
    await prepare(broker)
    existing = await create_resources(broker, f"{PREFIX}there")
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
                    names = existing
                    if not exists:
                        absent = f"{PREFIX}absent-{next(numbers)}"
                        names = Names(absent, b"\1" * 16, absent, absent)
                    elif case.is_new:
                        names = await create_resources(broker, f"{PREFIX}new-{next(numbers)}")
                    found[await outcome(broker, user, case, version, names)].append(user)
                results[f"{case} v{version}, {'there' if exists else 'absent'}"] = abbreviate(found)
    return results


async def outcome(broker: Broker, user: str, case: Case, version: int, names: Names) -> str:
    """Send a case's request until it has no retriable error, and return the summary of the response."""
    while True:
        request = request_of(case, MESSAGES[case.api][0], names)
        response = await broker.send(user, request, version)
        if response is None:
            return "closed"
        summary = sorted({*summarize(response, names)})
        if not any(each.endswith(f"={code.name}") for each in summary for code in RETRIABLE):
            return " ".join(summary)
        await broker.pause()


def summarize(struct: Any, names: Names, path: str = "") -> Iterator[str]:
    """Yield the fields of a response that authorization affects, without the entries for other cases' resources."""
    for field in struct._group.fields:
        value = getattr(struct, field.name)
        field_path = f"{path}{field.name}"
        if field.name.endswith("error_code"):
            yield f"{field_path}={ErrorCode(value).name}"
        elif field.name.endswith("authorized_operations") and value != NOT_REQUESTED:
            yield f"{field_path}={'+'.join(each.name for each in AclOperation if value >> each & 1) or 'none'}"
        elif field.name in NAME_FIELDS and path:
            yield f"{field_path}={'shown' if value in names else 'hidden'}"
        elif isinstance(value, list):
            for row in value:
                if isinstance(row, WireStruct) and is_about(row, names):
                    yield from summarize(row, names, f"{field_path}.")


def is_about(row: Any, names: Names) -> bool:
    """Return whether a response entry is about these resources. An entry with no name or a hidden name is."""
    named = [getattr(row, each) for each in NAME_FIELDS if getattr(row, each, None)]
    return all(each in names or not each.startswith(PREFIX) for each in named)


def abbreviate(found: Mapping[str, list[str]]) -> dict[str, str]:
    """Join the users of each result, and replace those of the most common result with "others"."""
    most = max(found, key=lambda result: len(found[result]))
    return {
        result: OTHERS if result == most else " ".join(users)
        for result, users in sorted(found.items(), key=lambda each: -len(each[1]))
    }


def results_by_user(results: Mapping[str, str]) -> dict[str, str]:
    """Expand abbreviated results to the result of each user."""
    (common,) = [result for result, users in results.items() if users == OTHERS]
    summary = {user: result for result, users in results.items() if users != OTHERS for user in users.split()}
    return {user: summary.get(user, common) for user in profiles()}


def cell_count(results: Results) -> int:
    return len(results) * len(profiles())


def read(version: str) -> Results:
    found: Results = json.loads((HERE / f"kafka-{version}.json").read_text())
    return found


def write(version: str, results: Results) -> None:
    (HERE / f"kafka-{version}.json").write_text(json.dumps(results, indent=1) + "\n")
