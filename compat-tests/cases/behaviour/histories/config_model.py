"""Models of the settings of two resources, under requests in which one resource may be rejected."""

from __future__ import annotations

from random import Random
from typing import Any, ClassVar, NamedTuple

from pykbroker_conformance.frame import Kafka, Record, admin, make, now_ms
from pykbroker_conformance.frame.histories import Model, Step, expect
from pykbroker_conformance.frame.logs import recreate
from wire.errors import ErrorCode
from wire.messages.alter_configs import AlterConfigsRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest

OPERATIONS = {"set": admin.SET, "delete": admin.DELETE, "append": admin.APPEND, "subtract": admin.SUBTRACT}
INVALID = "invalid"  # No setting of these models accepts this value.
SMALL_LIMIT = 500


class Change(NamedTuple):
    resource: int
    operation: str
    key: str
    value: str | None

    def __repr__(self) -> str:
        return f"<resource {self.resource}: {self.operation} {self.key}={self.value}>"


class Settings(Model):
    """The overrides of two resources of one type. `VALUES` has the valid values of each setting."""

    KIND: ClassVar[int]
    SOURCE: ClassVar[int]
    VALUES: ClassVar[dict[str, tuple[str, ...]]]
    LIST_DEFAULTS: ClassVar[dict[str, list[str]]] = {}

    def __init__(self, kafka: Kafka, names: list[str]) -> None:
        super().__init__(kafka)
        self.names = names
        self.overrides: list[dict[str, str]] = [{} for _ in names]

    @classmethod
    def random_step(cls, rng: Random) -> Step:
        action = rng.choice(("alter", "alter", "alter", "replace"))
        targets = [(resource, key) for resource in (0, 1) for key in cls.VALUES]
        changes = []
        for resource, key in sorted(rng.sample(targets, rng.randint(1, 4))):
            operations = ["set"]
            if action == "alter":
                operations += ["set", "delete"] + ["append", "subtract"] * 2 * (key in cls.LIST_DEFAULTS)
            operation = rng.choice(operations)
            is_invalid = operation == "set" and rng.random() < 0.12
            value = INVALID if is_invalid else rng.choice(cls.VALUES[key])
            changes.append(Change(resource, operation, key, None if operation == "delete" else value))
        return Step(action, {"changes": changes, "validate_only": rng.random() < 0.15})

    def alter(self, changes: list[Change], validate_only: bool) -> None:
        self._send(IncrementalAlterConfigsRequest, changes, validate_only)

    def replace(self, changes: list[Change], validate_only: bool) -> None:
        self._send(AlterConfigsRequest, changes, validate_only)

    def _send(self, api: Any, changes: list[Change], validate_only: bool) -> None:
        is_incremental = api is IncrementalAlterConfigsRequest
        resources = []
        expected = {}
        for index in sorted({change.resource for change in changes}):
            result = dict(self.overrides[index]) if is_incremental else {}
            configs = []
            for change in changes:
                if change.resource == index:
                    self._apply(change, result)
                    operation = {"config_operation": OPERATIONS[change.operation]} if is_incremental else {}
                    configs.append({"name": change.key, "value": change.value, **operation})
            resources.append(
                {"resource_type": self.KIND, "resource_name": self.names[index], "configs": configs}
            )
            expected[index] = "accepted" if self.is_valid(result) else "rejected"
            if self.is_valid(result) and not validate_only:
                self.overrides[index] = result
        response = self.kafka.request(make(api, {"resources": resources, "validate_only": validate_only}))
        found = {
            self.names.index(row.resource_name): "rejected" if row.error_code else "accepted"
            for row in response.responses
        }
        expect(api.name.removesuffix("Request"), "the change of resource", found, expected)

    def _apply(self, change: Change, settings: dict[str, str]) -> None:
        _, operation, key, value = change
        if value is None:
            settings.pop(key, None)
        elif operation == "set":
            settings[key] = value
        else:
            items = items_of(settings[key]) if key in settings else self.LIST_DEFAULTS[key]
            if operation == "append":
                items = [*dict.fromkeys(items + items_of(value))]
            else:
                items = [item for item in items if item not in items_of(value)]
            settings[key] = ",".join(items)

    def is_valid(self, settings: dict[str, str]) -> bool:
        return INVALID not in settings.values()

    def check_state(self) -> None:
        for index, name in enumerate(self.names):
            configs = admin.describe(self.kafka, self.KIND, name, [*self.VALUES]).configs
            found = {config.name: config.value for config in configs if config.config_source == self.SOURCE}
            expect("DescribeConfigs", f"in resource {index}, the override of", found, self.overrides[index])

    def close(self) -> None:
        """The cleanup after the run deletes these resources with their settings."""


def items_of(value: str) -> list[str]:
    return value.split(",") if value else []


class TopicSettings(Settings):
    """The settings of two topics, and their effect on a Produce request. A topic may be deleted and created again."""

    KIND = admin.TOPIC
    SOURCE = admin.TOPIC_CONFIG
    VALUES: ClassVar = {
        "max.message.bytes": (str(SMALL_LIMIT), "1048588"),
        "message.timestamp.type": ("LogAppendTime", "CreateTime"),
        "min.compaction.lag.ms": ("1000", "3000"),
        "max.compaction.lag.ms": ("2000", "3000"),
        "leader.replication.throttled.replicas": ("0:1", "0:2", "0:2,0:3"),
    }
    LIST_DEFAULTS: ClassVar = {"leader.replication.throttled.replicas": []}

    def __init__(self, kafka: Kafka) -> None:
        self.topics = [kafka.topic(), kafka.topic()]
        super().__init__(kafka, [topic.name for topic in self.topics])
        configs = admin.describe(kafka, admin.TOPIC, self.names[0], [*self.VALUES]).configs
        self.defaults = {config.name: config.value for config in configs}

    @classmethod
    def random_step(cls, rng: Random) -> Step:
        if rng.random() < 0.06:
            return Step("recreate", {"resource": rng.randint(0, 1)})
        return super().random_step(rng)

    def recreate(self, resource: int) -> None:
        self.topics[resource] = recreate(self.kafka, self.topics[resource])
        self.overrides[resource] = {}

    def is_valid(self, settings: dict[str, str]) -> bool:
        if not super().is_valid(settings):
            return False
        max_lag_ms = settings.get("max.compaction.lag.ms")
        return max_lag_ms is None or int(settings.get("min.compaction.lag.ms", 0)) <= int(max_lag_ms)

    def check_state(self) -> None:
        super().check_state()
        for index, topic in enumerate(self.topics):
            settings = self.defaults | self.overrides[index]
            result = self.kafka.produce(topic, Record(0, now_ms(), b"key", bytes(SMALL_LIMIT)))
            is_limited = settings.get("max.message.bytes") == str(SMALL_LIMIT)
            error = ErrorCode.MESSAGE_TOO_LARGE if is_limited else ErrorCode.NONE
            expect(
                "Produce", f"in resource {index}, the error", ErrorCode(result.error_code).name, error.name
            )
            if not is_limited:
                found = "LogAppendTime" if result.log_append_time_ms > 0 else "CreateTime"
                wanted = settings.get("message.timestamp.type", "CreateTime")
                expect("Produce", f"in resource {index}, the timestamp type", found, wanted)


class GroupSettings(Settings):
    """The settings of two consumer groups."""

    KIND = admin.GROUP_CONFIG
    SOURCE = admin.DYNAMIC_GROUP
    VALUES: ClassVar = {
        "consumer.session.timeout.ms": ("45000", "50000"),
        "consumer.heartbeat.interval.ms": ("5000", "7000"),
    }

    def __init__(self, kafka: Kafka) -> None:
        super().__init__(kafka, [kafka.name("group"), kafka.name("group")])
