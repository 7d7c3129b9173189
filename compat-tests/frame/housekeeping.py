"""Setup before a run, and lists of what exists on the broker."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Any

from pykbroker_conformance.frame.broker_info import LAST_BY_TOPIC_NAME, Account, BrokerInfo
from pykbroker_conformance.frame.brokers import eventually
from pykbroker_conformance.frame.groups import fetched
from pykbroker_conformance.frame.kafka import NO_ID, Kafka
from pykbroker_conformance.frame.security import HASHES
from wire.errors import WireError
from wire.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    ScramCredentialUpsertion,
)
from wire.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest
from wire.messages.list_groups import ListGroupsRequest
from wire.messages.list_transactions import ListTransactionsRequest
from wire.messages.metadata import MetadataRequest
from wire.schema import Message

MECHANISM_NUMBERS = {"SCRAM-SHA-256": 1, "SCRAM-SHA-512": 2}
ITERATIONS = 4096  # Kafka's minimum.
UNUSED_METADATA = "pykbroker conformance: unused"  # The cleanup marks its own offsets with this.


def ensure_scram_users(broker_info: BrokerInfo) -> None:
    """Create the missing SCRAM credentials of the accounts, if the broker supports AlterUserScramCredentials."""
    kafka = Kafka(broker_info)
    try:
        required = {
            (user, mechanism)
            for user, account in broker_info.accounts.items()
            for mechanism in account.mechanisms
            if mechanism in HASHES
        }
        if not required or not kafka.announces(AlterUserScramCredentialsRequest):
            return
        for user, mechanism in sorted(required - _scram_users(kafka)):
            row = upsertion(user, mechanism, broker_info.accounts[user])
            (result,) = kafka.request(AlterUserScramCredentialsRequest(upsertions=[row])).results
            assert result.error_code == 0, (
                f"cannot create SCRAM credentials for {user}: {result.error_message}"
            )
        eventually(lambda: required <= _scram_users(kafka))
    finally:
        kafka.close()


def upsertion(user: str, mechanism: str, account: Account, iterations: int = ITERATIONS) -> object:
    salt = os.urandom(16)
    salted = hashlib.pbkdf2_hmac(HASHES[mechanism], account.password.encode(), salt, iterations)
    return ScramCredentialUpsertion(
        name=user,
        mechanism=MECHANISM_NUMBERS[mechanism],
        iterations=iterations,
        salt=salt,
        salted_password=salted,
    )


def _scram_users(kafka: Kafka) -> set[tuple[str, str]]:
    names = {number: mechanism for mechanism, number in MECHANISM_NUMBERS.items()}
    response = kafka.request(DescribeUserScramCredentialsRequest(users=None))
    return {
        (row.user, names[info.mechanism])
        for row in response.results
        for info in row.credential_infos
        if info.mechanism in names
    }


def detect_topic_ids(broker_info: BrokerInfo, api: Message) -> None:
    """Find out whether the broker assigns topic IDs, if some versions of `api` need them.

    This creates a topic, unless the run already has one. If that fails, the checks use all advertised versions, and report
    the failure when they create their own topics.
    """
    if api.key not in LAST_BY_TOPIC_NAME or broker_info.assigns_topic_ids is not None:
        return
    try:
        with closing(Kafka(broker_info)) as kafka:
            kafka.topic()
    except Exception:
        broker_info.assigns_topic_ids = True  # Do not wait for the same failure before every check.


def protect_foreign_resources(broker_info: BrokerInfo) -> None:
    """Record what exists on the broker, and keep the cases from changing it (foreign_changes.py)."""
    with closing(Kafka(broker_info)) as kafka:
        found = {*listed_topics(kafka), *listed_groups(kafka)}
        found |= {state.transactional_id for state in listed_transactions(kafka)}
        if "" in found and not has_offsets(kafka, ""):
            found.remove("")  # Cases commit offsets for this ID, so an earlier run may have left it.
    broker_info.foreign_identifiers = frozenset(found - {NO_ID})
    broker_info.allows_cluster_changes = False


def has_offsets(kafka: Kafka, group: str) -> bool:
    """Return whether a group has an offset in use, or the broker does not say.

    An offset is in use if its topic exists and the cleanup has not marked it as unused.
    """
    with suppress(AssertionError, WireError):
        code, topics = fetched(kafka, group, None)
        names = {
            topic.name or bytes(topic.topic_id)
            for topic in topics
            if {row.metadata for row in topic.partitions} != {UNUSED_METADATA}
        }
        if code:
            return True
        # Skip the slow listing if possible: another process could commit before the caller deletes the group.
        return bool(names) and not names.isdisjoint(listed_topics(kafka))
    return True


# A broker that cannot list its resources is tested all the same. The cases then rely on their unique names alone.


def listed_topics(kafka: Kafka) -> Iterator[str | bytes]:
    """Yield the name and the ID of each topic."""
    version = kafka.broker_info.metadata_version
    with suppress(AssertionError):
        request = MetadataRequest(topics=None if version else [], allow_auto_topic_creation=False)
        for topic in kafka.request(request, version).topics:
            yield from (topic.name or "", bytes(topic.topic_id))


def listed_groups(kafka: Kafka) -> Iterator[str]:
    if not kafka.announces(ListGroupsRequest):
        return
    for node in kafka.nodes:
        with suppress(AssertionError):
            yield from (each.group_id for each in kafka.request(ListGroupsRequest(), to=node).groups)


def listed_transactions(kafka: Kafka) -> Iterator[Any]:
    if not kafka.announces(ListTransactionsRequest):
        return
    for node in kafka.nodes:
        with suppress(AssertionError):
            yield from kafka.request(ListTransactionsRequest(), to=node).transaction_states
