"""Model test of the controller's requests to brokers that lose requests and responses, restart and have failed disks.

Each broker builds its own view from the requests that reach it. Whenever the controller reports an image as sent, that
view must match the image. The invariants of channel_manager.py are checked in every request.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from random import Random
from typing import Any

import pytest
import trio

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, Endpoint, PartitionImage, TopicImage
from pykbroker.server.cluster.image_loading import deletion_of
from pykbroker.server.controller import channel_manager
from pykbroker.server.controller.channel_manager import ControllerChannelManager
from pykbroker.server.peers.control_requests import LEADER_AND_ISR, LEADER_DURING_DELETE, STOP_REPLICA
from tests.support.handlers.storage_broker import topic_id
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.messages.leader_and_isr import LeaderAndIsrPartitionError, LeaderAndIsrTopicError
from wire.messages.stop_replica import StopReplicaPartitionError

Key = tuple[str, int]
NAMES, PARTITIONS, MAX_REPLICAS = ("a", "b"), 3, 2


class Broker:
    """One registration of a broker, and the controller's connection to it."""

    def __init__(self, history: History, image: BrokerImage) -> None:
        self.history, self.image = history, image
        self.hosted: dict[Key, tuple[bytes, int, int, list[int]]] = {}
        self.metadata: dict[Key, tuple[int, int, list[int]]] = {}
        self.live: list[int] = []
        self.hosted_since_resend: set[Key] | None = None
        self.is_closed = self.has_failed_disk = False

    async def request(self, api: Any, request: Any) -> Any:
        rng, failure_rate = self.history.rng, self.history.failure_rate
        assert not self.is_closed
        assert (request.controller_id, request.controller_epoch, request.broker_epoch) == (
            0,
            7,
            self.image.epoch,
        )
        await trio.sleep(rng.choice((0, 0.25)))
        if rng.random() < failure_rate:
            return api.response(error_code=ErrorCode.STALE_BROKER_EPOCH)
        if api is LEADER_AND_ISR:
            response = api.response(topics=self.leader_and_isr(request))
        elif api is STOP_REPLICA:
            response = api.response(partition_errors=self.stop_replica(request))
        else:
            self.update_metadata(request)
            response = api.response()
        if rng.random() < failure_rate:
            self.history.is_repeating.add(self)
            raise OSError("the response was lost")
        return response

    def leader_and_isr(self, request: Any) -> list[LeaderAndIsrTopicError]:
        assert 0 < sum(len(each.partition_states) for each in request.topic_states) <= MAX_REPLICAS
        errors = []
        for topic in request.topic_states:
            for state in topic.partition_states:
                key = topic.topic_name, state.partition_index
                new = topic.topic_id, state.leader, state.leader_epoch, state.replicas
                assert self.image.id in state.replicas
                assert {each.broker_id for each in request.live_leaders} <= {*self.live}, (
                    "a leader is unknown"
                )
                old = self.hosted.get(key, new)
                assert old[0] == topic.topic_id, "the earlier topic of this name was not stopped first"
                if self.hosted_since_resend is not None:
                    self.hosted_since_resend.add(key)
                elif key in self.hosted and self not in self.history.is_repeating:
                    assert old != new, "LeaderAndIsr repeats a state, or carries only an ISR change"
                self.hosted[key] = new
                code = (
                    ErrorCode.KAFKA_STORAGE_ERROR if self.has_failed_disk and key[1] == 1 else ErrorCode.NONE
                )
                row = LeaderAndIsrPartitionError(partition_index=key[1], error_code=code)
                errors.append(LeaderAndIsrTopicError(topic_id=topic.topic_id, partition_errors=[row]))
        return errors

    def stop_replica(self, request: Any) -> list[StopReplicaPartitionError]:
        keys = [
            (each.topic_name, row.partition_index)
            for each in request.topic_states
            for row in each.partition_states
        ]
        assert keys
        for key in keys:
            self.hosted.pop(key, None)
        code = ErrorCode.KAFKA_STORAGE_ERROR if self.has_failed_disk else ErrorCode.NONE
        return [
            StopReplicaPartitionError(topic_name=name, partition_index=at, error_code=code)
            for name, at in keys
        ]

    def update_metadata(self, request: Any) -> None:
        self.live = [each.id for each in request.live_brokers]
        for topic in request.topic_states:
            for state in topic.partition_states:
                self.metadata[topic.topic_name, state.partition_index] = (
                    state.leader,
                    state.leader_epoch,
                    state.isr,
                )
        self.metadata = {key: each for key, each in self.metadata.items() if each[0] != LEADER_DURING_DELETE}

    async def aclose(self) -> None:
        self.is_closed = True


class History:
    def __init__(self, rng: Random) -> None:
        self.rng, self.failure_rate = rng, rng.choice((0, 0.1))
        self.image = ClusterImage("c", 0, 7)
        self.brokers: dict[int, Broker] = {}
        self.connections: list[Broker] = []
        self.is_repeating: set[Broker] = set()  # A request to these may arrive twice.
        self.offline: set[tuple[int, Key]] = set()
        self.deleted: set[tuple[int, bytes]] = set()
        self.events: Counter[str] = Counter()
        self.channels = ControllerChannelManager(0, self.connect, self.on_deleted, self.on_offline)
        for broker_id in range(3):
            self.register(broker_id)

    def connect(self, image: BrokerImage) -> Broker:
        assert image.id != 0, "the controller sends no requests to itself"
        assert all(each.image != image for each in self.connections), "a registration gets a second channel"
        self.connections.append(broker := Broker(self, image))
        broker.has_failed_disk = self.rng.random() < 0.4
        if self.failure_rate:
            self.is_repeating.add(broker)
        self.brokers[image.id] = broker
        return broker

    def on_deleted(self, broker_id: int, topic_ids: Iterable[bytes]) -> None:
        for each in topic_ids:
            assert all(hosted[0] != each for hosted in self.brokers[broker_id].hosted.values())
            self.deleted.add((broker_id, each))
            self.events["deleted"] += 1

    def on_offline(self, broker_id: int, keys: list[Key]) -> None:
        assert self.brokers[broker_id].has_failed_disk
        assert {index for _, index in keys} == {1}
        self.offline |= {(broker_id, key) for key in keys}

    def publish(self, image: ClusterImage) -> None:
        self.image = image
        self.channels.publish(image)

    def register(self, broker_id: int | None = None) -> None:
        """Register a broker again. Its epoch is random, as after the loss of the metadata."""
        broker_id = self.rng.choice((1, 2)) if broker_id is None else broker_id
        broker = BrokerImage(
            broker_id, self.rng.getrandbits(40), (Endpoint("PLAINTEXT", f"b{broker_id}", 9092),)
        )
        self.publish(self.image._replace(brokers={**self.image.brokers, broker_id: broker}))

    def kill(self, broker_id: int | None = None) -> None:
        dead = broker_id or self.rng.choice((1, 2))
        self.publish(
            self.image._replace(
                brokers={key: each for key, each in self.image.brokers.items() if key != dead}
            )
        )

    def random_state(self, index: int, epoch: int) -> PartitionImage:
        replicas = tuple(self.rng.sample(range(3), 2))
        return PartitionImage(index, replicas[0], epoch, replicas, replicas)

    def change_topic(self) -> None:
        rng, name = self.rng, self.rng.choice(NAMES)
        if (topic := self.image.topics.get(name)) is None:
            topic = TopicImage(name, topic_id(name, rng.getrandbits(40)), ())
        states, index = [*topic.partitions], rng.randrange(PARTITIONS)
        if index >= len(states):
            states += [self.random_state(each, 0) for each in range(len(states), index + 1)]
        elif rng.random() < 0.5:
            states[index] = self.random_state(index, states[index].leader_epoch + 1)
        else:
            states[index] = states[index]._replace(isr=states[index].replicas[: 3 - len(states[index].isr)])
        self.publish(self.image.with_topics([topic._replace(partitions=tuple(states))]))

    def delete_topic(self) -> None:
        if topic := self.image.topics.get(self.rng.choice(NAMES)):
            deleted = {**self.image.deleted, topic.topic_id: deletion_of(topic)}
            self.publish(self.image.without_topics([topic.name])._replace(deleted=deleted))

    async def shut_down(self) -> None:
        """Tell a broker to stop fetching, which may fail, and let it die."""
        await self.settle()
        broker_id = self.rng.choice((1, 2))
        await self.channels.stop_fetching(broker_id)
        if broker_id in self.image.brokers and not self.failure_rate:
            led = {key for key, (_, state) in self.states().items() if state.leader == broker_id}
            assert self.brokers[broker_id].hosted.keys() == led
        self.kill(broker_id)

    async def wait(self) -> None:
        await trio.sleep(0.25)

    def states(self) -> dict[Key, tuple[TopicImage, PartitionImage]]:
        return {
            (each.name, state.index): (each, state)
            for each in self.image.topics.values()
            for state in each.partitions
        }

    async def settle(self) -> None:
        with trio.fail_after(600):
            await self.channels.wait_sent(range(3))
        states = self.states()
        for broker_id in self.image.brokers.keys() - {0}:
            broker = self.brokers[broker_id]
            assert sorted(broker.live) == sorted(self.image.brokers)
            assert broker.metadata == {
                key: (state.leader, state.leader_epoch, list(state.isr)) for key, (_, state) in states.items()
            }
            assert broker.hosted == {
                key: (topic.topic_id, state.leader, state.leader_epoch, list(state.replicas))
                for key, (topic, state) in states.items()
                if broker_id in state.replicas
            }
            for each in self.image.deleted.values():
                if broker_id in each.holders and not broker.has_failed_disk:
                    assert (broker_id, each.topic_id) in self.deleted, "a deletion was not reported"
        self.publish(self.image._replace(deleted={}))

    async def resend(self) -> None:
        """Ask a broker for its offline replicas."""
        await self.settle()
        broker_id = self.rng.choice((1, 2))
        self.offline.clear()
        if broker_id in self.image.brokers:
            broker = self.brokers[broker_id]
            broker.hosted_since_resend = set()
            self.channels.resend_all(broker_id)
            await trio.sleep(60)
            assert broker.hosted_since_resend == broker.hosted.keys()
            assert self.offline == {
                (broker_id, key) for key in broker.hosted if key[1] == 1 and broker.has_failed_disk
            }
            self.events["offline"] += len(self.offline)
            broker.hosted_since_resend = None

    def check(self) -> None:
        open_channels = sorted(each.image for each in self.connections if not each.is_closed)
        assert open_channels == sorted(each for each in self.image.brokers.values() if each.id != 0)


async def test_brokers_converge_to_the_published_image(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(channel_manager, "MAX_REPLICAS_PER_REQUEST", MAX_REPLICAS)
    events: Counter[str] = Counter()
    for seed in range(10):
        history = History(seeded_random(seed))
        steps = {
            history.change_topic: 10,
            history.delete_topic: 2,
            history.register: 3,
            history.kill: 0.5,
            history.shut_down: 1,
            history.wait: 6,
            history.settle: 3,
            history.resend: 1,
        }
        async with trio.open_nursery() as nursery:
            nursery.start_soon(history.channels.run)
            await trio.sleep(1)
            await run_history(history.rng, steps, 120, history.check)
            nursery.cancel_scope.cancel()
        events += history.events
    assert min(events["deleted"], events["offline"]) > 0, events
