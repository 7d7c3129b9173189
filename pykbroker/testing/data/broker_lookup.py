"""Finds the broker that can do an operation of the test API: a leader, a coordinator or the controller.

The brokers of one process that share a metadata store know each other, however they were started. So an operation gives
the same result on a `Cluster` and on each of its brokers. If the responsible broker is down, changing or in another process,
the operation is tried again, and fails with the reason. It never uses a follower's or an outdated state.
"""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable, Hashable
from typing import TYPE_CHECKING, Any, Protocol, TypeVar
from weakref import WeakSet

from pykbroker.core.cluster.image import ClusterImage, PartitionImage
from pykbroker.core.cluster.placement import partition_of
from pykbroker.errors import ApiError
from pykbroker.testing.hosting.loop import LoopThread, blocked_loop_hint
from pykbroker.testing.hosting.supervisor import BrokerDownError, Supervisor
from pykbroker.testing.patches import sleep
from pykbroker.testing.unpatched import time
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.mistakes import FinalChecks
    from pykbroker.testing.requests import Requests

T = TypeVar("T")

DEFAULT_TIMEOUT_S = 10.0
# For a broker that is paused. Reading a large topic on a busy machine can take long too.
RESPONSE_TIMEOUT_S = 60.0
FIRST_POLL_S = 0.002
LAST_POLL_S = 0.02
MISROUTED = (
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.OFFSET_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
)
"""The errors of a broker that the metadata names, but that has not taken over yet or has already resigned."""


class NotYet(Exception):
    """An attempt has failed for a reason that may pass. The message is that reason."""


class NoResponse(NotYet):
    """An attempt has used up RESPONSE_TIMEOUT_S, which can be longer than the caller's timeout."""


class NodeFaults(Protocol):
    """The part of a broker's fault injector that waits and diagnoses read."""

    _requests: Requests
    _checks: FinalChecks

    def can_affect_brokers(self) -> bool: ...


class Node:
    """A broker as other threads reach it.

    Args:
        cluster: Identifies the metadata store, or is None for a standalone broker.
        expire_session: Lets the other brokers notice at once that this one was killed.
        is_member_connected: Takes a group and a member ID, and returns whether that member's client is connected.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        loop: LoopThread,
        cluster: Hashable,
        expire_session: Callable[[], None],
        faults: NodeFaults,
        is_member_connected: Callable[[str, str], bool],
    ) -> None:
        self.is_member_connected = is_member_connected
        self.faults = faults
        self.supervisor = supervisor
        self.call = loop.call
        self.check_process = loop.check_process
        self.expire_session = expire_session
        self._loop = loop
        self._cluster = cluster
        if cluster is not None:
            with _lock:
                _clustered.add(self)

    @property
    def server(self) -> Server:
        return self.supervisor.server

    @property
    def is_forked(self) -> bool:
        return self._loop.is_forked

    @property
    def has_stopped(self) -> bool:
        return self._loop.has_ended

    def run(self, work: Callable[..., Awaitable[T]], *arguments: Any, timeout: float | None = None) -> T:
        """Return `await work(server, *arguments)`, or raise BrokerDownError."""
        __tracebackhide__ = True
        result: T = self.call(self.supervisor.call, work, *arguments, timeout=timeout)
        return result

    def others(self) -> list[Node]:
        """Return the other brokers of its cluster that this process has started and not stopped."""
        with _lock:
            known = [*_clustered]
        return [
            each
            for each in known
            if each is not self and each._cluster == self._cluster and not each.has_stopped
        ]


_clustered: WeakSet[Node] = WeakSet()
_lock = threading.Lock()


class Router:
    """Routes the operations of one broker, or of a whole cluster.

    Args:
        targets: Returns the brokers that the operations were called on. They fail while all of these are down.
    """

    def __init__(self, targets: Callable[[], list[Node]]) -> None:
        self.targets = targets

    def running(self) -> list[Node]:
        """Return the cluster's running brokers, the targets first, or raise BrokerDownError."""
        targets = self.targets()
        targets[0].check_process()
        up = [each for each in targets if each.supervisor.is_up]
        if not up:
            targets[0].run(do_nothing)  # This raises the error that fits a stopped or a killed broker.
            raise BrokerDownError
        others = [node for node in up[0].others() if node not in targets and node.supervisor.is_up]
        return up + others

    def image(self) -> ClusterImage:
        """Return the newest metadata, which is the controller's."""
        servers = (each.server for each in self.running())
        newest = max(
            servers, key=lambda server: (server.metadata.image.controller_epoch, server.controller.active)
        )
        return newest.metadata.image

    def node(self, broker_id: int, role: str) -> Node:
        for node in self.running():
            if node.server.id == broker_id:
                return node
        if broker_id < 0:
            raise NotYet(f"there is no {role}")
        raise NotYet(f"the {role} is broker {broker_id}, which is not running in this process")

    def controller(self) -> Node:
        node = self.node(self.image().controller_id, "controller")
        if not node.server.controller.active:
            raise NotYet("the controller is not active")
        return node

    def partition(self, topic: str, index: int) -> PartitionImage:
        """Return a partition's metadata, or raise ApiError."""
        __tracebackhide__ = True
        image = self.image()
        if (found := image.partition(topic, index)) is not None:
            return found
        known = image.topics.get(topic)
        if known is None:
            reason = "the topic does not exist"
        else:
            reason = f"the topic's partition count is {len(known.partitions)}"
        raise ApiError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no partition {topic}-{index}: {reason}"
        )

    def leader(self, topic: str, index: int) -> Node:
        """Return a partition's leader, or raise ApiError if there is no such partition."""
        __tracebackhide__ = True
        return self.node(self.partition(topic, index).leader, f"leader of {topic}-{index}")

    def leaders(self, topic: str) -> dict[Node, list[int]]:
        """Return the partitions of a topic by their leader. A missing topic has none."""
        image = self.image().topics.get(topic)
        if image is None:
            return {}
        found: dict[Node, list[int]] = {}
        for partition in image.partitions:
            leader = self.node(partition.leader, f"leader of {topic}-{partition.index}")
            found.setdefault(leader, []).append(partition.index)
        return found

    def coordinator_partition(self, topic: str, key: str) -> int | None:
        """Return the partition of an internal topic that a key belongs to, or None while the topic does not exist."""
        image = self.image().topics.get(topic)
        return None if image is None else partition_of(key, len(image.partitions))

    def coordinator(self, topic: str, key: str) -> Node | None:
        index = self.coordinator_partition(topic, key)
        return None if index is None else self.leader(topic, index)

    def ask(self, node: Node, work: Callable[..., Awaitable[T]], *arguments: Any) -> T:
        """Run `work` on the broker that the metadata has named, and raise NotYet if that is not responsible now."""
        __tracebackhide__ = True
        try:
            return node.run(work, *arguments, timeout=RESPONSE_TIMEOUT_S)
        except TimeoutError:
            raise NoResponse(
                f"broker {node.server.id} has not completed the operation within {RESPONSE_TIMEOUT_S:g} s"
            ) from None
        except BrokerDownError:
            self.running()  # This raises if all targets are down.
            raise NotYet(f"broker {node.server.id} is down") from None
        except ApiError as error:
            if error.code in MISROUTED:
                raise NotYet(f"broker {node.server.id} reports {error}") from None
            raise

    def retry(self, attempt: Callable[[], T], timeout: float = DEFAULT_TIMEOUT_S) -> T:
        """Return the result of the first attempt that does not raise NotYet, or raise TimeoutError."""
        __tracebackhide__ = True
        try:
            return poll(attempt, timeout, NotYet)
        except NoResponse as reason:
            raise TimeoutError(str(reason)) from None
        except NotYet as reason:
            raise TimeoutError(f"{reason} after {timeout:g} s") from None

    def wait(self, attempt: Callable[[], T], timeout: float, explain: Callable[[str], str]) -> T:
        """Like `retry`, but also wait through a restart. `explain` turns the last reason into the error message."""
        __tracebackhide__ = True
        try:
            return poll(attempt, timeout, NotYet, BrokerDownError)
        except BrokerDownError as error:
            raise TimeoutError(f"after {timeout:g} s {error}") from None
        except NotYet as reason:
            raise TimeoutError(explain(str(reason)) + blocked_loop_hint()) from None

    def wait_until_known(self, change: str, is_known: Callable[[ClusterImage], bool]) -> None:
        """Wait until the metadata of every running broker has a change."""

        def check() -> None:
            for node in self.running():
                if not is_known(node.server.metadata.image):
                    raise NotYet(f"broker {node.server.id} does not know {change}")

        self.retry(check)


def poll(attempt: Callable[[], T], timeout: float, *transient: type[Exception]) -> T:
    __tracebackhide__ = True
    deadline = time.perf_counter() + timeout
    pause_s = FIRST_POLL_S
    while True:
        try:
            return attempt()
        except transient:
            if time.perf_counter() >= deadline:
                raise
        sleep(pause_s)
        pause_s = min(1.2 * pause_s, LAST_POLL_S)


async def do_nothing(_server: Server) -> None:
    pass
