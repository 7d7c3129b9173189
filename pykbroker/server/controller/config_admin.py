"""Changing configurations: of topics, of this broker, of all brokers, of groups; and hearing of what others change.

Every broker may change them, the controller or not. Each resource of a request stands for itself and is one transaction: the
entity's znode, in the version that was read, and a notification under /config/changes (server/cluster/notifications.py), at
which every broker reads what is set on the entity now.

A dynamic change of the broker makes a new BrokerConfig: broker.py subscribes to the image and swaps it in before the answer.

Kafka counterpart: ZkAdminManager.incrementalAlterConfigs.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.config.broker import BROKER
from pykbroker.config.setting import HIDDEN
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import DEFAULT_ENTITY, ClusterImage
from pykbroker.core.controller.config_rules import Alteration, Planned, Resource, plan_alteration
from pykbroker.errors import ApiError, ConfigError
from pykbroker.machine.clock import Clock
from pykbroker.program_log import get_logger
from pykbroker.server.cluster import image_loading
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.notifications import Notifications
from pykbroker.server.cluster.pipelined import each_of
from pykbroker.server.cluster.stored_topics import entity_config
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from wire.errors import ErrorCode
from zk.errors import NoNode, ZkError
from zk.operations import Create, SetData, Step
from zk.store import Store

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig

logger = get_logger(__name__)

FOLLOWED = ("topics", *image_loading.CONFIGURED)

CheckChange = Callable[["BrokerConfig", "BrokerConfig"], Awaitable[None]]


class ConfigAdmin:
    """Alters configurations through the one writer of the cluster."""

    def __init__(
        self,
        broker_id: int,
        store: Store,
        writer: ClusterWriter,
        config: Callable[[], BrokerConfig],
        unreadable: UnreadableZnodes,
        clock: Clock,
        check_change: CheckChange | None = None,
    ) -> None:
        """check_change: whether this broker can use other settings than those in force. Raises: ConfigError."""
        self._check_change = check_change
        self._unreadable = unreadable
        self._broker_id = broker_id
        self._store = store
        self._writer = writer
        self._config = config
        self._notifications = Notifications(store, znodes.CONFIG_CHANGE_PREFIX, clock)

    async def alter(self, wanted: Sequence[Alteration], validate_only: bool = False) -> list[ApiError | None]:
        """For each, in order, None when it is done (or could be, if validate_only), or why it is refused."""
        return [await self._alter(each, validate_only) for each in wanted]

    async def _alter(self, wanted: Alteration, validate_only: bool) -> ApiError | None:
        try:
            async with self._writer.change_for_client(anywhere=True) as image:
                planned = plan_alteration(image, wanted, self._broker_id, self._config())
                if wanted.kind == Resource.BROKER and self._check_change is not None:
                    await self._check_change(self._config(), self._changed(planned))
                if not validate_only:
                    stored, version = await self._stored(image, planned.entity)
                    if stored != image.config(planned.entity):  # another broker's change is on its way to us
                        image = image.with_config(planned.entity, stored)
                        planned = plan_alteration(image, wanted, self._broker_id, self._config())
                    await self._write(image, planned, version)
        except ConfigError as error:
            return ApiError(ErrorCode.INVALID_REQUEST, str(error))
        except ApiError as error:
            return error
        if not validate_only:
            logger.info("configuration of %s is now %s", planned.entity, loggable(planned))
        return None

    def _changed(self, planned: Planned) -> BrokerConfig:
        """What would be in force after a change of this broker's settings, or of everyone's."""
        if planned.entity == f"brokers/{DEFAULT_ENTITY}":
            return self._config().with_dynamic(default=planned.config)
        return self._config().with_dynamic(broker=planned.config)

    async def change(self, entity: str, changed: Callable[[Mapping[str, str]], Mapping[str, str]]) -> None:
        """What is set on a user, a client id or an address. changed: makes the whole of it from what is there now, and may
        raise ApiError. Raises: ApiError.
        """
        async with self._writer.change_for_client(anywhere=True) as image:
            stored, version = await self._stored(image, entity)
            planned = Planned(entity, dict(changed(stored)))
            if planned.config != stored:
                await self._write(image, planned, version)
                logger.info("configuration of %s is now %s", entity, loggable(planned))
                if not planned.config:
                    with suppress(ZkError, znodes.MalformedZnode):
                        await self._tidy(entity)

    async def _tidy(self, entity: str) -> None:
        """Nothing is set there any more. So the znode goes, and those above it that held nothing else, or there would be one
        for every name that there ever was. Raises: ZkError, where something stands below it, or was set meanwhile."""
        parts = entity.split("/")
        while len(parts) > 1:
            path = znodes.config_path("/".join(parts))
            data, stat = await self._store.get(path)
            if data and znodes.parse_config(path, data):
                return
            await self._store.delete(path, stat.version)
            parts.pop()

    async def _stored(self, image: ClusterImage, entity: str) -> tuple[Mapping[str, str], int | None]:
        """As `entity_config`; where that cannot be read, what this broker knows takes its place. Raises: ZkError."""
        try:
            return await entity_config(self._store, entity)
        except znodes.MalformedZnode as error:
            self._unreadable.tell(error, "this change writes it anew")
            stat = await self._store.exists(znodes.config_path(entity))
            return image.config(entity), None if stat is None else stat.version

    async def _write(self, image: ClusterImage, planned: Planned, version: int | None) -> None:
        data = znodes.format_config(planned.config)
        path = znodes.config_path(planned.entity)
        steps: list[Step] = []
        parts = planned.entity.split("/")
        for count in range(1, len(parts) if version is None else 0):
            above = znodes.config_path("/".join(parts[:count]))
            if not await self._store.exists(above):
                steps.append(Create(above))
        steps.append(Create(path, data) if version is None else SetData(path, data, version))
        steps.append(self._notifications.create(znodes.format_config_change(planned.entity)))
        await self._notifications.tidy()
        await self._writer.commit_settings(steps, image.with_config(planned.entity, planned.config))

    async def follow(self) -> None:
        """Take in what any broker changes, until cancelled. Raises: ZkError."""
        await self._notifications.follow(self._hear)

    async def _hear(self, notifications: Sequence[str]) -> None:
        await self._take_in(dict.fromkeys(await each_of(notifications, self._entity)))

    async def _entity(self, path: str) -> str | None:
        try:
            return znodes.parse_config_change(path, (await self._store.get(path))[0])
        except NoNode:  # it was very old
            return None
        except znodes.MalformedZnode as error:
            self._unreadable.tell(error, "whatever settings it was about are not read anew")
            return None

    async def _take_in(self, entities: Iterable[str | None]) -> None:
        followed = [each for each in entities if each is not None and each.partition("/")[0] in FOLLOWED]
        async with self._writer.hold() as image:
            after = image
            for entity, config in zip(followed, await each_of(followed, self._as_stored), strict=True):
                if config is not None and config != after.config(entity):
                    after = after.with_config(entity, config)
            if after is not image:
                self._writer.hear(after)

    async def _as_stored(self, entity: str) -> Mapping[str, str] | None:
        """What is set on it; None if that cannot be read."""
        try:
            return (await entity_config(self._store, entity))[0]
        except znodes.MalformedZnode as error:
            self._unreadable.tell(error, "what is set there stays as it was; set it anew")
            return None


def loggable(planned: Planned) -> dict[str, str]:
    """A configuration for the log: passwords and what nobody knows are hidden."""
    if planned.entity.startswith("users/"):
        return {name: HIDDEN if name.startswith("SCRAM-") else text for name, text in planned.config.items()}
    if not planned.entity.startswith("brokers/"):
        return planned.config
    return {
        name: BROKER[name].shown(value) if name in BROKER else HIDDEN
        for name, value in planned.config.items()
    }
