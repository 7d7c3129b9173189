"""Changing dynamic configurations, and applying the changes that other brokers make.

Any broker may change a configuration, not only the controller. Each resource in a request is a separate transaction. It
writes the entity's znode, conditional on the version that was read, and a notification under /config/changes
(server/cluster/notifications.py). On that notification every broker reads the entity's configuration again.

A change to a broker's configuration creates a new `BrokerConfig`. The broker subscribes to the image and installs it
before the response is sent.

Kafka counterpart: ZkAdminManager.incrementalAlterConfigs.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.setting import HIDDEN
from pykbroker.config.tables import BROKER
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import DEFAULT_ENTITY, ClusterImage
from pykbroker.core.controller.config_rules import (
    ConfigAlteration,
    ConfigResourceType,
    PlannedConfig,
    plan_alteration,
)
from pykbroker.errors import ApiError, ConfigError
from pykbroker.server.cluster import image_loading
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.notifications import Notifications
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.stored_topics import entity_config
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from wire.errors import ErrorCode
from zk.errors import NoNode, ZkError
from zk.operations import Create, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

WATCHED_ENTITY_TYPES = ("topics", *image_loading.CONFIGURED_TYPES)

CheckChange = Callable[["BrokerConfig", "BrokerConfig"], Awaitable[None]]


class ConfigAdmin:
    """Alters configurations through the `ClusterWriter`.

    `check_change` gets the current and the new broker configuration, and raises ConfigError if this broker cannot use
    the new one.
    """

    def __init__(
        self,
        broker_id: int,
        store: Store,
        writer: ClusterWriter,
        config: Callable[[], BrokerConfig],
        unreadable: UnreadableZnodes,
        clock: Clock,
        check_change: CheckChange | None,
    ) -> None:
        self._check_change = check_change
        self._unreadable = unreadable
        self._broker_id = broker_id
        self._store = store
        self._writer = writer
        self._config = config
        self._notifications = Notifications(store, znodes.CONFIG_CHANGE_PREFIX, clock)

    async def alter(
        self, alterations: Sequence[ConfigAlteration], validate_only: bool = False
    ) -> list[ApiError | None]:
        """Apply or only validate the alterations, and return an error or None for each, in order."""
        return [await self._alter(each, validate_only) for each in alterations]

    async def _alter(self, alteration: ConfigAlteration, validate_only: bool) -> ApiError | None:
        try:
            async with self._writer.change_for_client(any_broker=True) as image:
                planned = plan_alteration(image, alteration, self._broker_id, self._config())
                if alteration.kind == ConfigResourceType.BROKER and self._check_change is not None:
                    await self._check_change(self._config(), self._resulting_config(planned))
                if not validate_only:
                    stored, version = await self._read_for_update(image, planned.entity)
                    # Another broker's change has not arrived here yet.
                    if stored != image.config(planned.entity):
                        image = image.with_config(planned.entity, stored)
                        planned = plan_alteration(image, alteration, self._broker_id, self._config())
                    await self._write(image, planned, version)
        except ConfigError as error:
            return ApiError(ErrorCode.INVALID_REQUEST, str(error))
        except ApiError as error:
            return error
        if not validate_only:
            logger.info("Changed the configuration of %s to %s", planned.entity, loggable(planned))
        return None

    def _resulting_config(self, planned: PlannedConfig) -> BrokerConfig:
        """Return the broker configuration that a per-broker or cluster-wide change would result in."""
        if planned.entity == f"brokers/{DEFAULT_ENTITY}":
            return self._config().with_dynamic(default=planned.config)
        return self._config().with_dynamic(broker=planned.config)

    async def change(self, entity: str, update: Callable[[Mapping[str, str]], Mapping[str, str]]) -> None:
        """Change the configuration of a user, a client ID, an IP address or an internal topic.

        `update` maps the stored configuration to the complete new one. An ApiError from it or from the write is passed on.
        """
        async with self._writer.change_for_client(any_broker=True) as image:
            stored, version = await self._read_for_update(image, entity)
            planned = PlannedConfig(entity, dict(update(stored)))
            if planned.config != stored:
                await self._write(image, planned, version)
                logger.info("Changed the configuration of %s to %s", entity, loggable(planned))
                if not planned.config:
                    with suppress(ZkError, znodes.MalformedZnode):
                        await self._delete_empty(entity)

    async def _delete_empty(self, entity: str) -> None:
        """Delete an entity's empty znode and its empty parents, so that the znodes of unused names do not accumulate.

        This raises ZkError if a znode has children or was changed in the meantime.
        """
        parts = entity.split("/")
        while len(parts) > 1:
            path = znodes.config_path("/".join(parts))
            data, stat = await self._store.get(path)
            if data and znodes.parse_config(path, data):
                return
            await self._store.delete(path, stat.version)
            parts.pop()

    async def _read_for_update(
        self, image: ClusterImage, entity: str
    ) -> tuple[Mapping[str, str], int | None]:
        """Return an entity's stored configuration and its version. The image stands in for a znode that cannot be parsed."""
        try:
            return await entity_config(self._store, entity)
        except znodes.MalformedZnode as error:
            self._unreadable.report(error, "this change overwrites it")
            stat = await self._store.exists(znodes.config_path(entity))
            return image.config(entity), None if stat is None else stat.version

    async def _write(self, image: ClusterImage, planned: PlannedConfig, version: int | None) -> None:
        data = znodes.format_config(planned.config)
        path = znodes.config_path(planned.entity)
        steps: list[Step] = []
        parts = planned.entity.split("/")
        for count in range(1, len(parts) if version is None else 0):
            parent = znodes.config_path("/".join(parts[:count]))
            if not await self._store.exists(parent):
                steps.append(Create(parent))
        steps.append(Create(path, data) if version is None else SetData(path, data, version))
        steps.append(self._notifications.create(znodes.format_config_change(planned.entity)))
        await self._notifications.purge()
        await self._writer.commit_config(steps, image.with_config(planned.entity, planned.config))

    async def refresh_brokers(self) -> None:
        """Read the brokers' own configurations now, because a change on another broker may not have arrived yet."""
        brokers = self._writer.image.brokers
        if len(brokers) > 1:
            with suppress(ZkError):  # The caller's own write reports the error.
                await self._store.sync(znodes.config_path("brokers"))
                async with self._writer.client_queue:
                    await self._reload(f"brokers/{each}" for each in brokers)

    async def watch_changes(self) -> None:
        """Apply the changes of all brokers until cancelled. This may raise ZkError."""
        await self._notifications.watch(self._on_notifications)

    async def _on_notifications(self, notifications: Sequence[str]) -> None:
        await self._reload(dict.fromkeys(await map_concurrently(notifications, self._notified_entity)))

    async def _notified_entity(self, path: str) -> str | None:
        try:
            return znodes.parse_config_change(path, (await self._store.get(path))[0])
        except NoNode:  # The notification has expired.
            return None
        except znodes.MalformedZnode as error:
            self._unreadable.report(error, "the configuration change that it announces is ignored")
            return None

    async def _reload(self, entities: Iterable[str | None]) -> None:
        watched = [
            each for each in entities if each is not None and each.partition("/")[0] in WATCHED_ENTITY_TYPES
        ]
        async with self._writer.hold() as image:
            after = image
            for entity, config in zip(watched, await map_concurrently(watched, self._read), strict=True):
                if config is not None and config != after.config(entity):
                    after = after.with_config(entity, config)
            if after is not image:
                self._writer.publish(after)

    async def _read(self, entity: str) -> Mapping[str, str] | None:
        """Return an entity's stored configuration, or None if it cannot be parsed."""
        try:
            return (await entity_config(self._store, entity))[0]
        except znodes.MalformedZnode as error:
            self._unreadable.report(error, "the previous configuration stays in effect; set it again")
            return None


def loggable(planned: PlannedConfig) -> dict[str, str]:
    """Return a configuration for logging, with passwords and unknown broker settings hidden."""
    if planned.entity.startswith("users/"):
        return {name: HIDDEN if name.startswith("SCRAM-") else text for name, text in planned.config.items()}
    if not planned.entity.startswith("brokers/"):
        return planned.config
    return {
        name: BROKER[name].redact(value) if name in BROKER else HIDDEN
        for name, value in planned.config.items()
    }
