"""Start a schema registry of a stack."""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.errors import ExitCode, StartError
from pykbroker.server.peers.client_ids import OBSERVER_CLIENT_ID
from pykbroker.testing.broker import HOST
from pykbroker.testing.docker.containers.spec import RegistrySpec
from pykbroker.testing.docker.stack.activity import Activity
from pykbroker.testing.docker.stack.broker import StackBroker
from pykbroker.testing.docker.stack.scram_users import ScramUsers
from pykbroker.tools.client.connection import Connect, ConnectionOptions, make_connector
from pykbroker.tools.client.settings import HOSTNAME_VERIFICATION, ClientSettings
from pykbroker.tools.registry.errors import RegistryError
from pykbroker.tools.registry.registry import ClusterAccess, Registry

TIMEOUT_S = 60.0


def start_registry(
    spec: RegistrySpec, brokers: Sequence[StackBroker], is_alone: bool, activity: Activity
) -> Registry:
    """Start a registry, and return it when it has read its topic.

    Raises:
        StartError: The registry cannot start, or did not become ready.
    """
    settings = spec.settings
    ports = [each.port for broker in brokers for each in broker.listeners if each.name == spec.listener]
    servers = ",".join(f"{HOST}:{port}" for port in ports)
    # The certificate is still verified, but not its host name: the brokers are in this process, whatever it names.
    client = ClientSettings(settings.kafkastore.client.values | {HOSTNAME_VERIFICATION: ""})

    def connector(connection_options: ConnectionOptions) -> Connect:
        connect = make_connector(client, connection_options)
        return lambda _host, port: connect(HOST, port)

    def before_request(method: str, _path: str) -> None:
        activity.has_clients = True
        brokers[0].faults.apply_to_registry(method)

    # With this client ID, the registry's own requests neither count as a client's nor meet injected faults.
    kafkastore = ClusterAccess(servers, client, OBSERVER_CLIENT_ID, connector)
    kafkastore.connect().close()  # reports wrong credentials at once
    options = settings.options._replace(advertised_host=None, advertised_port=None)
    authenticator = ScramUsers(brokers[0]) if spec.accepts_scram_users else settings.authenticator
    registry = Registry(kafkastore, settings.listeners, is_alone, authenticator, before_request, options)
    if spec.starts_on_first_use:
        return registry
    try:
        registry.ready(TIMEOUT_S)
    except RegistryError as error:
        registry.close()
        raise StartError(f"the schema registry did not become ready: {error}", ExitCode.UNAVAILABLE) from None
    return registry
