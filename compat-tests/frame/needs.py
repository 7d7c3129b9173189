"""Preconditions for `@case(..., needs=(...))`.

A check is unsupported if the broker lacks the feature altogether, and not observable if only the setup is missing.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from pykbroker_conformance.frame.turns import can_take_turns

if TYPE_CHECKING:
    from pykbroker_conformance.frame.broker_info import BrokerInfo


TOO_FEW_BROKERS = "too few brokers"
NO_CLUSTER_CHANGES = "the case could change more than its own resources (--allow-cluster-changes)"
SET_SOURCES = (2, 3, 4)  # The values of ConfigSource for dynamic and static broker settings.


class Need:
    def served(self, broker_info: BrokerInfo) -> bool:
        """Return whether the broker supports the feature at all."""
        return True

    def lack(self, broker_info: BrokerInfo) -> str | None:
        """Return why the precondition is not met, or None if it is."""
        return None


@dataclass(frozen=True)
class Setting(Need):
    """A broker setting that DescribeConfigs must show as non-empty, and within the given bounds or values.

    `lists` is an item that its comma-separated value must contain.
    """

    name: str
    at_most: int | None = None
    at_least: int | None = None
    one_of: tuple[str, ...] = ()
    lists: str | None = None

    def lack(self, broker_info: BrokerInfo) -> str | None:
        value = broker_info.setting(self.name)
        if value is None or value == "":
            return f"{self.name} is not set, or not shown by DescribeConfigs"
        if self.one_of and value not in self.one_of:
            return f"{self.name} is {value}, but must be {' or '.join(self.one_of)}"
        if self.lists is not None and self.lists not in map(str.strip, value.split(",")):
            return f"{self.name} is {value}, but must list {self.lists}"
        if self.at_most is not None and int(value) > self.at_most:
            return f"{self.name} is {value}, but must be at most {self.at_most}"
        if self.at_least is not None and int(value) < self.at_least:
            return f"{self.name} is {value}, but must be at least {self.at_least}"
        return None


@dataclass(frozen=True)
class Unset(Need):
    """A broker setting that DescribeConfigs must show, with an empty or null value from its default."""

    name: str

    def lack(self, broker_info: BrokerInfo) -> str | None:
        config = broker_info.configs.get(self.name)
        if config is None:
            return f"{self.name} is not shown by DescribeConfigs"
        return f"{self.name} is set" if config.value or config.config_source in SET_SOURCES else None


class Exclusive(Need):
    """A broker that no other check or client uses at the same time, so that the case can change its behavior."""

    def lack(self, broker_info: BrokerInfo) -> str | None:
        if broker_info.is_exclusive:
            return None
        return "the case would disturb other clients of a broker that the suite did not start (--start)"


class ClusterChanges(Need):
    """Permission to send requests that could change the whole cluster or an internal topic (foreign_changes.py)."""

    def lack(self, broker_info: BrokerInfo) -> str | None:
        return None if broker_info.allows_cluster_changes else NO_CLUSTER_CHANGES


class Alone(ClusterChanges):
    """Permission for cluster changes, and no other check at the same time (turns.py). Other clients may use the broker."""

    def lack(self, broker_info: BrokerInfo) -> str | None:
        if broker_info.is_exclusive or can_take_turns():
            return super().lack(broker_info)
        return "the case cannot run beside other checks (--workers 1)"


@dataclass(frozen=True)
class Feature(Need):
    """A minimum finalized feature level in ApiVersions, such as Feature("share.version", 1)."""

    name: str
    level: int = 1

    def served(self, broker_info: BrokerInfo) -> bool:
        return broker_info.features.get(self.name, 0) >= self.level

    def __str__(self) -> str:
        return f"{self.name} {self.level}"


@dataclass(frozen=True)
class Listener(Need):
    """A listener with this security protocol, from --listener or from a broker that the suite starts.

    The protocol counts as unsupported if listener.security.protocol.map does not mention it.
    """

    protocol: str

    def served(self, broker_info: BrokerInfo) -> bool:
        protocol_map = broker_info.setting("listener.security.protocol.map")
        protocols = {entry.rpartition(":")[2].strip().upper() for entry in (protocol_map or "").split(",")}
        return not protocol_map or self.protocol in protocols or self.protocol in broker_info.listeners

    def __str__(self) -> str:
        return f"the security protocol {self.protocol}"

    def lack(self, broker_info: BrokerInfo) -> str | None:
        return (
            None
            if self.protocol in broker_info.listeners
            else f"no {self.protocol} listener is given (--listener)"
        )


@dataclass(frozen=True)
class Credentials(Need):
    """A user in --credentials with this SASL mechanism and, if `user` is set, with this name."""

    mechanism: str
    user: str | None = None

    def lack(self, broker_info: BrokerInfo) -> str | None:
        for name, account in broker_info.accounts.items():
            if self.mechanism in account.mechanisms and self.user in (None, name):
                return None
        return f"no user {self.user or ''} for {self.mechanism} is given (--credentials)".replace("  ", " ")


class Kerberos(Need):
    """A bootstrap listener that --command-config reaches with GSSAPI."""

    def lack(self, broker_info: BrokerInfo) -> str | None:
        client = broker_info.client_settings
        if client is not None and client.protocol.startswith("SASL") and client.mechanism == "GSSAPI":
            return None
        return "no client settings for Kerberos are given (--command-config)"


@dataclass(frozen=True)
class Brokers(Need):
    """Bounds for the number of brokers in the cluster."""

    at_least: int = 1
    at_most: int | None = None

    def lack(self, broker_info: BrokerInfo) -> str | None:
        count = len(broker_info.nodes)
        if self.at_most is not None and count > self.at_most:
            return f"too many brokers: the cluster has {count}, the case allows {self.at_most}"
        if count < self.at_least:
            return f"{TOO_FEW_BROKERS}: the cluster has {count}, the case needs {self.at_least}"
        return None


AUTHORIZER = Setting("authorizer.class.name")
