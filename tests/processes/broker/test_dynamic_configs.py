"""Dynamic configuration: invalid values in the metadata store, and changes on a running broker."""

from __future__ import annotations

from pathlib import Path

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.tls.dev_certificates import create_certificates
from pykbroker.core.cluster.znodes import format_config
from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient, batch
from wire.errors import ErrorCode
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource
from zk.embedded import EmbeddedStore

STORED = {
    "/config/brokers/<default>": {"max.connections.per.ip.overrides": "garbage", "max.connections": "0"},
    "/config/brokers/0": {"log.cleaner.io.max.bytes.per.second": "0", "log.index.interval.bytes": "5"},
    "/config/topics/t": {"segment.bytes": "many", "retention.ms": "-7", "max.message.bytes": "2000"},
    "/config/groups": {},
    "/config/groups/g": {"consumer.session.timeout.ms": "soon"},
}


async def test_invalid_stored_configs_are_ignored_and_logged(own_broker: ServerProcess) -> None:
    own_broker.start()
    with SocketClient(own_broker.address) as client:
        client.create_topic("t")
    assert own_broker.stop() == 0
    store = EmbeddedStore.open(str(own_broker.store_dir), now_ms=lambda: 0, files=DiskFiles())
    for path, config in STORED.items():
        if await store.exists(path):
            await store.set(path, format_config(config))
        else:
            await store.create(path, format_config(config))
    await store.close()
    for _ in range(2):
        before = len(own_broker.warnings_and_errors())
        own_broker.start()
        with SocketClient(own_broker.address) as client:
            assert client.produce("t", batch(b"x")).error_code == 0
            assert client.produce("t", batch(bytes(3000))).error_code == 10  # MESSAGE_TOO_LARGE
        lines = own_broker.warnings_and_errors()[before:]
        for name in (
            "overrides=garbage",
            "connections=0",
            "second=0",
            "bytes=many",
            "retention.ms=-7",
            "ms=soon",
        ):
            assert sum(name in line for line in lines) == 1, (name, lines)
        assert len(lines) == 6
        assert own_broker.stop() == 0


def test_new_connection_limit_applies_to_the_next_connection(own_broker: ServerProcess) -> None:
    """Kafka's SocketServer also applies changes of the connection limits without a restart."""
    own_broker.start()
    with SocketClient(own_broker.address) as first, SocketClient(own_broker.address) as second:
        assert first.is_responsive()
        assert second.is_responsive()
        change = AlterableConfig(name="max.connections.per.ip", value="2")
        cluster_default = AlterConfigsResource(resource_type=4, resource_name="", configs=[change])
        response = first.call("IncrementalAlterConfigs", 1, resources=[cluster_default])
        assert [each.error_code for each in response.responses] == [0]
        with SocketClient(own_broker.address) as third:
            assert third.is_closed_by_broker()
        assert second.is_responsive()


def test_unusable_tls_settings_are_rejected(tmp_path: Path) -> None:
    """As in Kafka, a successful response means that the settings are in effect."""
    certificates = create_certificates(str(tmp_path / "tls"), ())
    Path(certificates.ca).with_name("half.pem").write_text(Path(certificates.broker).read_text()[:300])
    settings = {
        "listeners": "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
        "ssl.keystore.location": certificates.broker,
        "log.dirs": str(tmp_path / "data"),
    }
    broker = ServerProcess(tmp_path, settings=settings, default_options=False).start()
    try:
        with SocketClient(broker.address) as client:

            def change(name: str, value: str, broker_id: str = "0") -> tuple[int, str | None]:
                changed = AlterableConfig(name=name, value=value)
                resource = AlterConfigsResource(resource_type=4, resource_name=broker_id, configs=[changed])
                [response] = client.call("IncrementalAlterConfigs", 1, resources=[resource]).responses
                return response.error_code, response.error_message

            for name, value in {
                "ssl.keystore.location": str(tmp_path / "tls" / "half.pem"),
                "listener.name.ssl.ssl.truststore.location": "/nowhere.pem",
                "ssl.enabled.protocols": "TLSv1.4",
            }.items():
                code, message = change(name, value)
                assert code == ErrorCode.INVALID_REQUEST
                assert message is not None
                assert f"{name}={value}" in message
            code, message = change("ssl.keystore.location", certificates.client)
            assert code == ErrorCode.INVALID_REQUEST
            assert "would reject the certificate" in str(message)
            renewed = create_certificates(str(tmp_path / "tls"))
            Path(renewed.broker).rename(tmp_path / "renewed.pem")
            assert change("ssl.keystore.location", str(tmp_path / "renewed.pem")) == (0, None)
            (tmp_path / "renewed.pem").unlink()
            assert change("log.retention.ms", "100000") == (0, None), (
                "a missing keystore must not block an unrelated change"
            )
            assert change("ssl.truststore.location", certificates.ca) == (0, None), (
                "a missing keystore must not block a truststore change"
            )
    finally:
        broker.kill()
