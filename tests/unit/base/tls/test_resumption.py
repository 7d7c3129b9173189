"""A client cannot resume a TLS session after its certificate has expired."""

from __future__ import annotations

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime

import pytest

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.tls import resumption
from pykbroker.cli.servers.zookeeper import server_tls
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.server.net.handshakes import explain_handshake_error
from pykbroker.server.net.listener_tls import ListenerTls
from tests.support.certificates import ALWAYS, IS_CA, hosts, issue
from tests.support.waiting import DEADLINE_S

CA = issue("ca", extensions=[IS_CA])
BROKER = issue("broker", CA, [hosts("broker")])
ALICE = issue("alice", CA, [hosts("alice")])


class AfterExpiry:
    def now_ms(self):
        return int(datetime(ALWAYS[1], 1, 2, tzinfo=UTC).timestamp() * 1000)


def server_context(kind, tmp_path):
    if kind == "zookeeper":
        (tmp_path / "broker.pem").write_text(BROKER.with_key)
        (tmp_path / "ca.pem").write_text(CA.pem)
        return server_tls(str(tmp_path / "broker.pem"), str(tmp_path / "ca.pem"))
    settings = {
        "ssl.keystore.key": BROKER.with_key,
        "ssl.truststore.certificates": CA.pem,
        "listener.name.clients.ssl.client.auth": "required",
    }
    uses_sasl = kind == "SASL_SSL"
    return ListenerTls(ListenerSettings(BrokerConfig(settings), "CLIENTS"), DiskFiles(), uses_sasl).context


def connect_in_memory(server, client, session):
    """Complete a handshake, and return the client's session and whether the server has resumed it."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    connecting = client.wrap_bio(to_client, to_server, server_hostname="broker", session=session)
    accepting = server.wrap_bio(to_server, to_client, server_side=True)
    for side in [connecting, accepting] * 3:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    accepting.write(b"x")
    assert connecting.read(1) == b"x"
    return connecting.session, accepting.session_reused


def connect_sockets(server, client, session):
    """The same with sockets, as the schema registry uses them."""
    near, far = socket.socketpair()
    near.settimeout(DEADLINE_S)
    far.settimeout(DEADLINE_S)

    def run_client():
        with client.wrap_socket(near, server_hostname="broker", session=session) as connecting:
            connecting.recv(1)
            return connecting.session

    with ThreadPoolExecutor(1) as pool:
        pending = pool.submit(run_client)
        with server.wrap_socket(far, server_side=True) as accepting:
            accepting.sendall(b"x")
            return pending.result(), accepting.session_reused


@pytest.mark.parametrize("connect", [connect_in_memory, connect_sockets])
@pytest.mark.parametrize("version", ["TLSv1_2", "TLSv1_3"])
@pytest.mark.parametrize("kind", ["SSL", "SASL_SSL", "zookeeper"])
def test_session_is_resumed_only_until_the_certificate_expires(kind, version, connect, tmp_path, monkeypatch):
    server = server_context(kind, tmp_path)
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.maximum_version = ssl.TLSVersion[version]
    client.load_verify_locations(cadata=CA.pem)
    (tmp_path / "alice.pem").write_text(ALICE.with_key)
    client.load_cert_chain(tmp_path / "alice.pem")

    session, _ = connect(server, client, None)
    session, is_resumed = connect(server, client, session)
    assert is_resumed

    monkeypatch.setattr(resumption, "SystemClock", AfterExpiry)
    with pytest.raises(ssl.SSLCertVerificationError) as raised:
        connect(server, client, session)
    assert explain_handshake_error(raised.value).endswith("certificate has expired; renew it")
