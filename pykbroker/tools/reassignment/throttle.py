"""The replication throttle of `pykbroker reassign --throttle` (KIP-73).

A throttle has two parts: each topic lists its throttled replicas, and each broker has a rate for sending and one for
fetching them. Only the partitions in flight are listed, because on Apache Kafka the ordinary traffic of a listed replica
counts against the rate too. Each broker's rates are set only at the start, so that an operator can change them later.

The command may be killed, and run again on another machine. It must then remove its old throttle, but nothing that an
operator or another tool has set. So each change carries a *receipt*, which is stored in the same request:

- For the entry `3:7` of a list (partition 3 on broker 7), the receipt is the further entry `1000000003:7`. No topic has
  such a partition. An entry that someone else has listed gets no receipt, and stays.
- For a rate, the receipt is a further setting of the broker, such as
  `reassign.set.leader.replication.throttled.rate.to.1000.from.5000`. Brokers ignore an unknown setting, and hide its
  value, so the name holds the new rate and the one to restore. A rate that no longer matches its receipt was changed by
  someone else, and stays. A rate of someone else is lowered for the time being, but never raised.

An entry with a receipt stays while another run of the command is moving its partition, and so do the rates.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import parse_list
from pykbroker.tools.client import reassignment_requests
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import (
    BROKER,
    Config,
    alter_configs,
    alter_topic_configs,
    describe_configs,
    describe_topic_configs,
)
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError
from pykbroker.tools.client.retries import RETRY_TIMEOUT_MS, polls
from pykbroker.tools.client.topic_lookup import all_topics

REPLICATION_RATE_CONFIGS = "leader.replication.throttled.rate", "follower.replication.throttled.rate"
THROTTLED_REPLICAS_CONFIGS = (
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
)
RECEIPT_OFFSET = 1_000_000_000
LEADER_LIST, FOLLOWER_LIST = THROTTLED_REPLICAS_CONFIGS
PER_BROKER_SOURCE = 2

Replica = tuple[int, int]
"""A partition's index and a broker, in the list of one topic."""


class Move(NamedTuple):
    """The brokers that have a partition, and those that will receive it."""

    sources: frozenset[int]
    destinations: frozenset[int]


class Throttle:
    """Limits the copies of some partitions to `rate` bytes per second and broker. Without a rate, it only cleans up.

    Args:
        partitions: All partitions that this run moves.
        notify: Prints a notice.
        brokers: All brokers that those moves involve.

    Attributes:
        still_limited: The brokers whose rates `remove` could not restore, because they are down.
    """

    def __init__(
        self,
        cluster: Cluster,
        rate: int | None,
        partitions: Collection[TopicPartition],
        notify: Callable[[str], None],
        brokers: Collection[int] = (),
    ) -> None:
        self._cluster = cluster
        self._rate = rate
        self._partitions = partitions
        self._notify = notify
        self._brokers = brokers
        self._listed: Mapping[TopicPartition, Move] = {}
        self._limited_brokers: set[int] = set()
        self.has_changed_rates = False
        self.still_limited: list[int] = []

    @property
    def is_set(self) -> bool:
        return bool(self._limited_brokers)

    def limit(self, moves: Mapping[TopicPartition, Move]) -> None:
        """Throttle exactly these moves. Call this before they start."""
        if self._rate is None:
            return
        unlimited = set(self._brokers).intersection(self._cluster.nodes()) - self._limited_brokers
        if moves == self._listed and not (moves and unlimited):
            return
        if not self.is_set:
            # The removal reads the lists of all topics. A user who may not do that must fail before anything is set.
            describe_topic_configs(self._cluster, self._all_topics(), THROTTLED_REPLICAS_CONFIGS)
        for broker in sorted(unlimited):
            self._set_rates(broker, self._rate)
            self._limited_brokers.add(broker)
        self._set_lists({topic for topic, _ in [*self._listed, *moves]}, moves)
        self._listed = moves

    def remove(self) -> None:
        """Remove the throttle of this run, and those that earlier runs have left."""
        try:
            is_still_used = self._set_lists(self._all_topics(), {})
            if not is_still_used:
                self._remove_rates()
            self._limited_brokers.clear()
        except CommandError as error:
            # A user who may not change settings can reassign partitions without a throttle.
            if self._rate is not None or not error.is_unauthorized:
                raise

    def _all_topics(self) -> list[str]:
        return [topic.name or "" for topic in all_topics(self._cluster)]

    def _remove_rates(self) -> None:
        for _ in polls(RETRY_TIMEOUT_MS):
            self._cluster.refresh()
            down = self._limited_brokers.difference(self._cluster.nodes())
            if not down:
                break
        for broker in self._cluster.nodes():
            try:
                self._set_rates(broker, None)
            except BrokerUnavailable:
                # Without a throttle, a command must not depend on brokers that have nothing to do with it.
                if self._rate is not None:
                    raise
        self.still_limited = sorted(down)

    def _set_lists(self, topics: Iterable[str], moves: Mapping[TopicPartition, Move]) -> bool:
        """List these moves in the topics, instead of the earlier ones. Return whether another run has entries there."""
        of_other_runs = reassignment_requests.list_reassignments(self._cluster).keys() - self._partitions
        is_used_by_others = False
        # Repeat until the broker shows the change, so that the next one does not start from an outdated list.
        for _ in polls():
            changes: dict[str, dict[str, str | None]] = {}
            for topic, lists in describe_topic_configs(
                self._cluster, topics, THROTTLED_REPLICAS_CONFIGS
            ).items():
                for name, text in lists.items():
                    entries = parse_list(text)
                    kept = {each for each in own_replicas(entries) if (topic, each[0]) in of_other_runs}
                    is_used_by_others = is_used_by_others or bool(kept)
                    new_entries = with_own_replicas(entries, kept | replicas_to_list(name, topic, moves))
                    if set(new_entries) != set(entries):
                        changes.setdefault(topic, {})[name] = ",".join(new_entries) or None
            if not changes:
                break
            alter_topic_configs(self._cluster, changes)
            topics = list(changes)
        return is_used_by_others

    def _set_rates(self, broker: int, rate: int | None) -> None:
        """Limit the broker to a rate or, with None, restore the rates that it had before."""
        for _ in polls():
            configs = {each.name: each for each in describe_configs(self._cluster, BROKER, str(broker))}
            changes: dict[str, str | None] = {}
            for name in REPLICATION_RATE_CONFIGS:
                changes |= rate_changes(name, configs, rate)
            if not changes:
                break
            alter_configs(self._cluster, BROKER, str(broker), changes)
            self.has_changed_rates = True

        if rate is None:
            return
        for name in REPLICATION_RATE_CONFIGS:
            receipts = find_receipts(name, configs)
            if not receipts:
                self._notify(f"Broker {broker} keeps the {name} that it already has.")
            elif former := receipts[0]["former"]:
                self._notify(f"Lowered the {name} of broker {broker} from {former} to {rate}, until the end.")


def replicas_to_list(name: str, topic: str, moves: Mapping[TopicPartition, Move]) -> set[Replica]:
    """Return a topic's replicas that send data, for the leader list, or that fetch it, for the follower list."""
    return {
        (index, broker)
        for (moved_topic, index), move in moves.items()
        if moved_topic == topic
        for broker in (move.sources if name == LEADER_LIST else move.destinations)
    }


def own_replicas(entries: Iterable[str]) -> set[Replica]:
    """Return the replicas for which a list has a receipt."""
    matches = filter(None, (re.fullmatch(r"(\d+):(\d+)", entry) for entry in entries))
    return {
        (int(each[1]) - RECEIPT_OFFSET, int(each[2])) for each in matches if int(each[1]) >= RECEIPT_OFFSET
    }


def with_own_replicas(entries: Sequence[str], replicas: Iterable[Replica]) -> list[str]:
    """Return a list in which these replicas replace those that have a receipt."""
    own_entries = {entry for replica in own_replicas(entries) for entry in entry_and_receipt(replica)}
    foreign = [entry for entry in entries if entry not in own_entries]
    if "*" in foreign:
        return foreign
    pairs = map(entry_and_receipt, sorted(replicas))
    return [*foreign, *(entry for pair in pairs if pair[0] not in foreign for entry in pair)]


def entry_and_receipt(replica: Replica) -> tuple[str, str]:
    index, broker = replica
    return f"{index}:{broker}", f"{index + RECEIPT_OFFSET}:{broker}"


def find_receipts(name: str, settings: Iterable[str]) -> list[re.Match[str]]:
    pattern = re.compile(rf"reassign\.set\.{re.escape(name)}\.to\.(?P<rate>\d+)(\.from\.(?P<former>\d+))?")
    return list(filter(None, map(pattern.fullmatch, settings)))


def rate_changes(name: str, configs: Mapping[str, Config], rate: int | None) -> dict[str, str | None]:
    """Return the changes that set one of a broker's rates or, with None, restore it. None deletes a setting."""
    synonyms = configs[name].synonyms if name in configs else ()
    # Old releases of Kafka hide the values. Such a rate counts as 0, so that it is never replaced.
    values = {source: int(value or 0) for _, value, source in synonyms}
    current = values.pop(PER_BROKER_SOURCE, None)
    inherited = next(iter(values.values()), None)

    receipts = find_receipts(name, configs)
    former = current
    for receipt in receipts:
        if current == 0 and configs[name].is_sensitive:
            current = int(receipt["rate"])
        if current == int(receipt["rate"]):
            former = int(receipt["former"]) if receipt["former"] else None

    foreign_rate = inherited if former is None else former
    wanted = former
    wanted_receipts = set()
    if rate is not None and (foreign_rate is None or rate < foreign_rate):
        wanted = rate
        wanted_receipts.add(f"reassign.set.{name}.to.{rate}" + ("" if former is None else f".from.{former}"))

    current_receipts = {receipt[0] for receipt in receipts}
    changes: dict[str, str | None] = dict.fromkeys(current_receipts - wanted_receipts)
    changes |= dict.fromkeys(wanted_receipts - current_receipts, "true")
    if wanted != current:
        changes[name] = None if wanted is None else str(wanted)
    return changes
