"""Detection of a change of SCRAM credentials that locks this broker out of the other brokers."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from pykbroker.config.inter_broker import inter_broker_listener
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.core.security.scram import credential_from_password, parse_credential
from pykbroker.server.peers.secure_network import inter_broker_mechanism
from pykbroker.server.security.scram import own_user

if TYPE_CHECKING:
    from pykbroker.base.machine.threads import Threads
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.core.security.scram_users import ScramChange


async def locks_broker_out(
    config: BrokerConfig, threads: Threads, user: str, changes: Iterable[ScramChange]
) -> bool:
    """Return whether the changes remove this broker's inter-broker user, or give it another password."""
    listener, protocol = inter_broker_listener(config)
    if not protocol.startswith("SASL_"):
        return False
    mechanism = inter_broker_mechanism(config, ListenerSettings(config, listener))
    for changed, stored in changes:
        if changed == mechanism and (
            password := own_user(ListenerSettings(config, listener, mechanism)).get(user)
        ):
            if stored is None:
                return True
            new = parse_credential(stored)
            return new != await threads.run(
                credential_from_password, mechanism, password, new.salt, new.iterations
            )
    return False
