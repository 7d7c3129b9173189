"""Networks, and a container's membership in one."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.engine.config import Attachment, Json, member, new_id, objects

BUILT_IN_NETWORKS = {"bridge": "bridge", "host": "host", "none": "null"}  # with their drivers


@dataclass(eq=False)
class Network:
    """A set of containers that find each other by name. `request` is the body that created it.

    The placeholder for a network that does not exist has no `id`.
    """

    name: str
    labels: dict[str, str] = field(default_factory=dict)
    driver: str = "bridge"
    request: Json = field(default_factory=dict)
    id: str = field(default_factory=new_id)
    created: float = field(default_factory=time.time)

    def __post_init__(self) -> None:
        self.pools = objects(member(self.request, "IPAM", dict), "Config")
        try:
            self._subnets = [
                ip_network(member(each, "Subnet", str), strict=False)
                for each in self.pools
                if each.get("Subnet")
            ]
        except ValueError as error:
            raise HttpError(400, f"invalid subnet: {error}") from None

    @property
    def has_addresses(self) -> bool:
        """Whether its containers have an address of their own, and can publish ports."""
        return self.name not in ("host", "none")

    def check(self, attachment: Attachment) -> None:
        """Raise HttpError unless a container can have this fixed address here."""
        if (
            self.id
            and attachment.address
            and not any(ip_address(attachment.address) in each for each in self._subnets)
        ):
            raise HttpError(
                400,
                f"no configured subnet of the network {self.name} contains the address {attachment.address}",
            )
