"""The metadata server of `pykbroker cluster`, and the options with which the brokers reach it.

It is normally a ZooKeeper server on loopback, without authentication. Any local user could add credentials or ACLs there.
So if the brokers have TLS, SASL or an authorizer, it is a dedicated controller instead, whose listener requires a password
that is generated for each run. The children get the password in their environment, because other users can read a command
line. Both kinds of server use the same files, so the data survives when security is added or removed.
"""

from __future__ import annotations

import os
import secrets
from typing import NamedTuple

from pykbroker.cli.cluster.member import ClusterPlan, ClusterProcess
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.jaas import PLAIN_MODULE
from pykbroker.config.zookeeper_variables import is_zookeeper_variable

NAME = "the metadata server"
TICK_MS = 500  # The minimum session timeout is two ticks.
CONTROLLER_ID = 1000  # above every broker ID
LISTENER = "METADATA"
PROTOCOL_MAP = "listener.security.protocol.map"


class MetadataServer(NamedTuple):
    """The server's process, and what each broker needs in its command line and its environment."""

    process: ClusterProcess
    broker_arguments: list[str]
    broker_variables: dict[str, str]


def open_server(plan: ClusterPlan, address: str) -> MetadataServer:
    """Plan a ZooKeeper server without authentication."""
    arguments = [f"--data-dir={plan.data_dir}/zk", f"--tick-ms={TICK_MS}", "--max-connections-per-ip=0"]
    process = ClusterProcess(
        plan,
        NAME,
        address,
        lambda listen: ["zookeeper", f"--listen={listen}", *arguments],
        environ=_own_environ(),
    )
    return MetadataServer(process, [f"--zookeeper={address}"], {})


def secured_server(plan: ClusterPlan, address: str, config: BrokerConfig) -> MetadataServer:
    """Plan a controller that accepts only this run's brokers. `config` has the brokers' settings."""
    password = secrets.token_hex(32)
    login = f'{PLAIN_MODULE} required username="broker" password="{password}" user_broker="{password}";'
    variables = {f"KAFKA_LISTENER_NAME_{LISTENER}_PLAIN_SASL_JAAS_CONFIG": login}
    shared = {
        "controller.quorum.voters": f"{CONTROLLER_ID}@{address}",
        "controller.listener.names": LISTENER,
        "sasl.mechanism.controller.protocol": "PLAIN",
        f"listener.name.{LISTENER.lower()}.sasl.enabled.mechanisms": "PLAIN",
    }

    of_controller = shared | {
        "process.roles": "controller",
        "node.id": str(CONTROLLER_ID),
        "listeners": f"{LISTENER}://{address}",
        PROTOCOL_MAP: f"{LISTENER}:SASL_PLAINTEXT",
    }
    # The empty file keeps the controller from reading one that is mounted for the brokers.
    arguments = [
        "serve",
        f"--config={os.devnull}",
        f"--data-dir={plan.data_dir}",
        *_as_options(of_controller),
    ]
    process = ClusterProcess(
        plan, NAME, address, lambda listen: arguments, environ=_own_environ() | variables
    )

    of_brokers = shared | {
        "zookeeper.connect": "",
        # With a role, `pykbroker.emulate` would select KRaft mode, which it does not for the other kind of server.
        "process.roles": "broker" if config.listing("process.roles") else "",
        PROTOCOL_MAP: f"{config.value(PROTOCOL_MAP)},{LISTENER}:SASL_PLAINTEXT",
    }
    return MetadataServer(process, _as_options(of_brokers), variables)


def _as_options(settings: dict[str, str]) -> list[str]:
    return [f"--set={name}={value}" for name, value in settings.items()]


def _own_environ() -> dict[str, str]:
    """Return the environment without the variables that describe the brokers, or some other ZooKeeper."""
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("KAFKA_") and not is_zookeeper_variable(name)
    }
