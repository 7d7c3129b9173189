"""A TLS listener's principals, handshake limits and certificate reloading, in memory and on virtual time."""

from __future__ import annotations

import logging
import ssl
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio
import trustme

from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.core.security.principals import ANONYMOUS, Principal
from pykbroker.server.net import pending_connections
from pykbroker.server.net.certificate_reloader import CHECK_INTERVAL_S, CertificateReloader
from pykbroker.server.net.connection import Connection
from pykbroker.server.net.listener_tls import ListenerTls
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.memory_transport import EchoService, frame
from tests.support.handlers.tls_listener import (
    ALICE,
    BROKER_KEY_STORE,
    KEY_TYPE,
    TRUSTED_CA,
    run_on_virtual_time,
    tls_server,
)

UNTRUSTED = trustme.CA(key_type=KEY_TYPE).issue_cert("alice.example", common_name="alice", key_type=KEY_TYPE)


async def is_closed(stream: trio.abc.Stream) -> bool:
    try:
        return not await stream.receive_some()
    except trio.BrokenResourceError:
        return True


def test_certificate_determines_the_principal() -> None:
    async def main() -> None:
        async with tls_server(ssl_client_auth="requested") as server:
            assert await server.principal() == ANONYMOUS
            assert await server.principal(ALICE) == Principal("User", "CN=alice,OU=People,O=Example")
            with pytest.raises(trio.BrokenResourceError):
                await server.principal(UNTRUSTED)
        rules = "RULE:^CN=(.*?),.*O=Example$/$1/U"
        async with tls_server(ssl_client_auth="required", ssl_principal_mapping_rules=rules) as server:
            assert await server.principal(ALICE) == Principal("User", "ALICE")
            with pytest.raises(trio.BrokenResourceError):
                await server.principal()
            other = TRUSTED_CA.issue_cert("bob.example", common_name="bob", key_type=KEY_TYPE)
            with pytest.raises(trio.BrokenResourceError):  # no rule matches this subject
                await server.principal(other)
        async with tls_server() as server:
            assert await server.principal(ALICE) == ANONYMOUS, "the listener does not request a certificate"

    run_on_virtual_time(main)


def test_unexpected_error_fails_only_one_handshake(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise ZeroDivisionError

    async def main() -> None:
        async with tls_server() as server:
            with monkeypatch.context() as patch:
                patch.setattr(ListenerTls, "principal_of", fail)
                with pytest.raises(trio.BrokenResourceError):
                    await server.connect_tls()
            await server.connect_tls()

    run_on_virtual_time(main)


def test_plaintext_client_is_logged_in_one_line(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with tls_server() as server:
            for _ in range(9):
                stream = await server.connect()
                await stream.send_all(frame(b"\0\x12\0\0\0\0\0\1"))
                assert await is_closed(stream)
            await (await server.connect_tls()).aclose()

    with caplog.at_level(logging.WARNING):
        run_on_virtual_time(main)
    [line] = caplog.messages
    assert "security.protocol=SSL" in line


def client_hello() -> bytes:
    hello = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), hello, server_hostname="x").do_handshake()
    return hello.read()


@pytest.mark.slower
@pytest.mark.parametrize("drips", [False, True])
def test_stalled_handshakes_are_closed_only_for_waiting_clients(drips, monkeypatch, caplog) -> None:
    monkeypatch.setattr(pending_connections, "MAX_SLOTS", 5)

    async def stall(stream):
        await stream.send_all(client_hello() + b"\x17\3\3\x10\0")
        with suppress(trio.BrokenResourceError):
            while drips:
                await trio.sleep(0.2)
                await stream.send_all(b"x")

    async def main() -> None:
        async with tls_server(max_idle_ms=60_000) as server, trio.open_nursery() as nursery:
            silent = [await server.connect() for _ in range(100)]
            started = [await server.connect() for _ in range(30)]
            for stream in started:
                nursery.start_soon(stall, stream)
            await trio.sleep(0.1)
            client = await server.connect_tls()
            assert 5 < trio.current_time() < 15
            await trio.sleep(20)
            nursery.cancel_scope.cancel()
            assert sum(stream.transport.far.is_open for stream in started) == 4
            assert (
                "no progress with TLS or SASL for 5000 ms, and another client needs its handshake slot"
                in caplog.text
            )
            with trio.CancelScope(shield=True):
                await trio.sleep_until(55)
                await client.send_all(frame(b"and I?"))
                assert await client.receive_some() == frame(b"and I?")
                assert all(stream.transport.far.is_open for stream in silent)
                await trio.sleep(30)
                assert not any(stream.transport.far.is_open for stream in silent + started)

    run_on_virtual_time(main)


@pytest.mark.slower
def test_clients_that_pause_in_the_handshake_connect(monkeypatch: pytest.MonkeyPatch) -> None:
    """There are three times as many as slots, and each round trip takes four seconds."""
    monkeypatch.setattr(pending_connections, "MAX_SLOTS", 5)

    async def main() -> None:
        async with tls_server() as server, trio.open_nursery() as nursery:
            server.network.delay = lambda _start, _end: 2
            for _ in range(15):
                nursery.start_soon(server.connect_tls)
        assert server.service.served == [b"hello"] * 15

    run_on_virtual_time(main)


@pytest.mark.slower
def test_simultaneous_handshakes_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only a handshake whose client stalls is evicted."""
    monkeypatch.setattr(pending_connections, "MAX_SLOTS", 5)

    async def main() -> None:
        async with tls_server() as server, trio.open_nursery() as nursery:
            for _ in range(60):
                nursery.start_soon(server.connect_tls)
        assert server.service.served == [b"hello"] * 60

    run_on_virtual_time(main)


@pytest.mark.slower
def test_pending_connections_are_evicted() -> None:
    """Connections that send nothing must not use up max.connections."""

    async def main() -> None:
        async with tls_server(max_connections=20) as server:
            silent = [await server.connect() for _ in range(40)]
            clients = [await server.connect_tls() for _ in range(20)]
            for stream in silent:
                assert await is_closed(stream)
            assert len(server.listener.connections) == 20
            assert await is_closed(await server.connect()), "no pending connection is left to evict"
            for client in clients:
                await client.send_all(frame(b"still here"))
                assert await client.receive_some() == frame(b"still here")

    run_on_virtual_time(main)


def test_stalled_connection_gives_way_to_another_from_its_address() -> None:
    async def main() -> None:
        async with tls_server() as server:
            server.listener.limits = replace(server.listener.limits, max_connections_per_ip=1)
            elsewhere, silent = await server.connect("other"), await server.connect()
            assert await is_closed(await server.connect())
            await trio.sleep(6)
            await server.connect_tls()
            assert (elsewhere.transport.far.is_open, silent.transport.far.is_open) == (True, False)

    run_on_virtual_time(main)


def test_sasl_client_keeps_its_handshake_slot_until_it_has_authenticated(monkeypatch) -> None:
    monkeypatch.setattr(pending_connections, "MAX_SLOTS", 2)

    class FakeSasl(EchoService):
        def serve(self, connection: Connection, buffer: Any, start: int, end: int) -> Any:
            if bytes(buffer[start:end]) == b"let me in":
                connection.start_session(connection.principal, service)
                connection.report_sasl_step(is_authenticated=True)
            return super().serve(connection, buffer, start, end)

    async def main() -> None:
        nonlocal service
        async with tls_server(sasl=FakeSasl()) as server:
            service = server.service
            unauthenticated, authenticated = await server.connect_tls(), await server.connect_tls()
            await authenticated.send_all(frame(b"let me in"))
            await authenticated.receive_some()
            second = await server.connect_tls()
            await trio.sleep(60)
            assert len(server.listener.connections) == 3
            await server.connect_tls()
            assert await is_closed(unauthenticated)
            await second.send_all(frame(b"who?"))
            assert await second.receive_some() == frame(b"who?")
            await authenticated.send_all(frame(b"x"))
            assert await authenticated.receive_some() == frame(b"x")
            assert service.served == [b"x"]

    service: Any = None
    run_on_virtual_time(main)


@pytest.mark.slower
def test_new_certificates_need_no_restart(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """A replaced file is reloaded, and an invalid file is ignored."""
    other = trustme.CA(key_type=KEY_TYPE)
    renewed = other.issue_cert("broker", key_type=KEY_TYPE).private_key_and_cert_chain_pem.bytes()
    file = tmp_path / "broker.pem"
    file.write_text(BROKER_KEY_STORE)

    async def main() -> None:
        config = BrokerConfig({"ssl.keystore.location": str(file)})
        tls = ListenerTls(ListenerSettings(config, "SSL"), DiskFiles(), uses_sasl=False)
        certificates = CertificateReloader({"SSL": tls}, lambda: config, InlineThreads())
        first = tls.context
        async with trio.open_nursery() as nursery:
            nursery.start_soon(certificates.run)
            await trio.sleep(60)
            assert tls.context is first, "nothing has changed"
            file.write_text("half of")
            await trio.sleep(60)
            assert tls.context is first
            [line] = [each for each in caplog.messages if "keeping the old ones" in each]
            assert str(file) in line, "the log line names the file"
            file.write_bytes(renewed)
            await trio.sleep(CHECK_INTERVAL_S + 1)
            second = tls.context
            assert second is not first
            certificates.settings_changed()
            await trio.sleep(0.1)
            assert tls.context is not second, "a settings change forces a reload"
            nursery.cancel_scope.cancel()

    with caplog.at_level(logging.INFO):
        run_on_virtual_time(main)


@pytest.mark.parametrize(
    ("setting", "value"),
    [
        ("ssl.truststore.certificates", "-----BEGIN CERTIFICATE-----\nMI\u00e9\n-----END CERTIFICATE-----"),
        ("ssl.truststore.location", "ca\0.pem"),
        ("ssl.keystore.location", "broker\0.pem"),
    ],
)
def test_invalid_tls_setting_does_not_stop_the_broker(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, setting: str, value: str
) -> None:
    """AlterConfigs may set it while the broker runs."""
    file = tmp_path / "broker.pem"
    file.write_text(BROKER_KEY_STORE)

    async def main() -> None:
        config = BrokerConfig({"ssl.keystore.location": str(file)})
        tls = ListenerTls(ListenerSettings(config, "SSL"), DiskFiles(), uses_sasl=False)
        first = tls.context
        certificates = CertificateReloader({"SSL": tls}, lambda: config, InlineThreads())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(certificates.run)
            config = config.with_dynamic(broker={setting: value})
            certificates.settings_changed()
            await trio.sleep(CHECK_INTERVAL_S * 3)
            assert tls.context is first
            [line] = [each for each in caplog.messages if "keeping the old ones" in each]
            assert setting in line, "the log line names the setting"
            nursery.cancel_scope.cancel()

    run_on_virtual_time(main)


def test_handshake_after_a_change_of_settings_waits_for_the_new_certificate() -> None:
    renewed = TRUSTED_CA.issue_cert("broker", common_name="renewed", key_type=KEY_TYPE)
    config = BrokerConfig({"ssl.keystore.key": renewed.private_key_and_cert_chain_pem.bytes().decode()})

    class SlowThreads:
        async def run(self, work: Any, *arguments: Any) -> Any:
            await trio.sleep(1)
            return work(*arguments)

    async def main() -> None:
        async with tls_server() as server, trio.open_nursery() as nursery:
            certificates = CertificateReloader({"SSL": server.tls}, lambda: config, SlowThreads())
            nursery.start_soon(certificates.run)
            certificates.settings_changed()
            assert "renewed" in str((await server.connect_tls()).getpeercert()["subject"])
            nursery.cancel_scope.cancel()

    run_on_virtual_time(main)


def test_dynamic_certificates_apply_after_a_restart(tmp_path: Path) -> None:
    """The listener opens with the static settings, and must then load the dynamic ones."""
    file, renewed = tmp_path / "broker.pem", tmp_path / "renewed.pem"
    file.write_text(BROKER_KEY_STORE)
    renewed.write_text(BROKER_KEY_STORE)

    async def main() -> None:
        static = BrokerConfig({"ssl.keystore.location": str(file)})
        tls = ListenerTls(ListenerSettings(static, "SSL"), DiskFiles(), uses_sasl=False)
        first = tls.context
        config = static.with_dynamic(broker={"ssl.keystore.location": str(renewed)})
        async with trio.open_nursery() as nursery:
            nursery.start_soon(CertificateReloader({"SSL": tls}, lambda: config, InlineThreads()).run)
            await trio.sleep(CHECK_INTERVAL_S / 100)
            assert tls.context is not first
            nursery.cancel_scope.cancel()

    run_on_virtual_time(main)
