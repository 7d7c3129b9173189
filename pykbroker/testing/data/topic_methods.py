"""The methods of `Broker` and `Cluster` that list, create and delete topics."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING

from pykbroker.errors import ApiError
from pykbroker.testing.arguments import check_type, stringify_settings
from pykbroker.testing.data import contents
from pykbroker.testing.data.broker_lookup import Router
from pykbroker.testing.data.contents import SCHEMAS_TOPIC, Topic
from pykbroker.testing.data.propagation import wait_until_settled
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.testing.fault_injection.faults import Faults
    from pykbroker.testing.security import Security


class TopicMethods:
    """The part of `DataApi` for topics, on which the other parts build. Its subclasses set the attributes."""

    faults: Faults
    _router: Router
    _security: Security

    @property
    def schema_registry_url(self) -> str:
        raise NotImplementedError

    @property
    def has_schema_registry(self) -> bool:
        raise NotImplementedError

    @property
    def topics(self) -> dict[str, Topic]:
        """The topics by name, without the internal topics of the broker and its schema registry."""
        targets = self._router.targets()
        if any(each.supervisor.is_up for each in targets):
            found = contents.topics(self._router.image())
        else:
            found = targets[0].call(contents.last_known_topics, targets[0].server)
        if self.has_schema_registry:
            found.pop(SCHEMAS_TOPIC, None)
        return found

    def replicas(self, topic: str, partition: int = 0) -> list[int]:
        """Return the broker IDs of a partition's replicas, the preferred leader first, or raise `ApiError`."""
        __tracebackhide__ = True
        return [*self._router.partition(topic, partition).replicas]

    def isr(self, topic: str, partition: int = 0) -> list[int]:
        """Return the sorted broker IDs of a partition's in-sync replicas, or raise `ApiError`."""
        __tracebackhide__ = True
        return sorted(self._router.partition(topic, partition).isr)

    def create_topic(
        self,
        name: str,
        partitions: int = 1,
        config: Mapping[str, object] | None = None,
        *,
        replication_factor: int = -1,
    ) -> None:
        """Create a topic, and return when every broker knows it. Kafka's errors are raised as `ApiError`.

        Args:
            config: Topic settings by their Kafka names.
            replication_factor: The default is `default.replication.factor`.
        """
        __tracebackhide__ = True
        check_type(int, partitions=partitions, replication_factor=replication_factor)
        settings = stringify_settings(config)
        self._create(contents.create_topic, name, partitions, settings, replication_factor)

    def delete_topic(self, name: str) -> None:
        """Delete a topic and its records. Kafka's errors are raised as `ApiError`."""
        __tracebackhide__ = True
        controller = self._router.retry(self._router.controller)
        topic_id = controller.run(contents.delete_topic, name)
        self.faults._checks.waive(("topic", name))
        self._router.wait_until_known(
            f"that {name} was deleted", lambda image: topic_id not in image.topic_names
        )
        self._complete_races(name)

    def _create(self, create: Callable[..., Awaitable[bytes]], name: str, *arguments: object) -> None:
        """Create a topic on the controller, and wait until every broker shows it."""
        __tracebackhide__ = True
        try:
            controller = self._router.retry(self._router.controller)
            topic_id = controller.run(create, name, *arguments)
        except ApiError as error:
            is_degraded = not all(each.supervisor.is_up for each in self._router.targets())
            if error.code is ErrorCode.INVALID_REPLICATION_FACTOR and is_degraded:
                error.add_note(
                    "A broker that is down counts only if it already has replicas. Create a topic before you kill it."
                )
            raise
        self._router.wait_until_known(f"the topic {name}", lambda image: topic_id in image.topic_names)
        wait_until_settled(self._router.running()[0], name)
        self.faults._checks.waive(("topic", name))
        self._complete_races(name)

    def _complete_races(self, topic: str) -> None:
        for node in self._router.running():
            if node.server.races is not None:
                node.run(contents.complete_races, topic)
