"""Stock clients authenticate with each SASL mechanism, and `pykbroker user` manages SCRAM credentials."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.admin import AdminClient, ConfigResource

from pykbroker.base.tls.dev_certificates import create_certificates
from pykbroker.config.jaas import PLAIN_MODULE, SCRAM_MODULE
from pykbroker_conformance.clients.drivers.asyncio_runner import run_program
from pykbroker_conformance.harness.process import free_port
from tests.support.processes.process import ENVIRON, PYKBROKER, ServerProcess
from tests.support.waiting import DEADLINE_S

MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
PASSWORD = 'alice-hunter2 "\\;='
ADMIN_PASSWORD = "admin-hunter2"
SETTINGS = {
    "sasl.enabled.mechanisms": ",".join(MECHANISMS),
    "sasl.jaas.config": f"{PLAIN_MODULE} required user_alice='{PASSWORD.replace(chr(92), chr(92) * 2)}';",
    "pykbroker.create.users": f'admin="{ADMIN_PASSWORD}"',
}


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A broker that reads its settings from a file, because other users can see a command line."""
    folder = tmp_path_factory.mktemp("broker")
    secured = f"127.0.0.1:{free_port()}"
    tls = create_certificates(str(folder / "tls"))
    settings = SETTINGS | {
        "listeners": f"SASL_PLAINTEXT://127.0.0.1:0,SASL_SSL://{secured}",
        "ssl.keystore.location": tls.broker,
    }
    lines = (f"{name}={value.replace(chr(92), chr(92) * 2)}\n" for name, value in settings.items())
    (folder / "server.properties").write_text("".join(lines))
    (folder / "client.properties").write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"
        f'sasl.jaas.config={SCRAM_MODULE} required username="admin" password="{ADMIN_PASSWORD}";\n'
    )
    (folder / "librdkafka.properties").write_text(
        f"security.protocol=sasl_ssl\nssl.ca.location={tls.ca}\nsasl.mechanisms=PLAIN\n"
        "sasl.username=alice\nsasl.password=" + PASSWORD.replace("\\", "\\\\")
    )
    (folder / "secured").write_text(secured)
    options = ("--config", "server.properties", "--data-dir", "data")
    serving = ServerProcess(folder, *options, default_options=False)
    try:
        serving.start()
        code, _, stderr = run_user_command(serving, "add", "alice", "--password-file", "-", stdin=PASSWORD)
        assert (code, stderr) == (0, "")
        yield serving
    finally:
        serving.kill()


def run_user_command(
    broker: ServerProcess, *arguments: str, stdin: str = "", config: str = "client.properties", at: str = ""
) -> tuple[int, str, str]:
    """Run `pykbroker user`, and return the exit code, stdout and stderr."""
    where = ("--bootstrap-server", at or broker.bootstrap, "--command-config", config)
    done = subprocess.run(
        [*PYKBROKER, "user", *arguments, *where],
        cwd=broker.work_dir,
        env=ENVIRON,
        input=stdin,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_librdkafka_authenticates(broker: ServerProcess, mechanism: str) -> None:
    credentials = {
        "bootstrap.servers": broker.bootstrap,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "sasl.username": "alice",
        "sasl.password": PASSWORD,
    }
    topic = f"librdkafka-{mechanism}"
    producer = Producer(credentials)
    producer.produce(topic, b"a record")
    assert producer.flush(DEADLINE_S) == 0
    consumer = Consumer(credentials | {"group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    record = consumer.poll(DEADLINE_S)
    consumer.close()
    assert record is not None
    assert record.value() == b"a record"

    errors: list[KafkaError] = []
    rejected = AdminClient(credentials | {"sasl.password": "wrong", "error_cb": errors.append})
    while not errors:
        rejected.poll(0.1)
    assert errors[0].code() == KafkaError._AUTHENTICATION


@pytest.mark.parametrize("mechanism", MECHANISMS)
@pytest.mark.filterwarnings("ignore:(read|open)_text is deprecated:DeprecationWarning")  # From kafka-python.
def test_kafka_python_authenticates(broker: ServerProcess, mechanism: str) -> None:
    from kafka import KafkaConsumer, KafkaProducer

    credentials = {
        "bootstrap_servers": broker.bootstrap,
        "security_protocol": "SASL_PLAINTEXT",
        "sasl_mechanism": mechanism,
        "sasl_plain_username": "alice",
        "sasl_plain_password": PASSWORD,
    }
    topic = f"kafka-python-{mechanism}"
    producer = KafkaProducer(**credentials)
    producer.send(topic, b"a record").get(timeout=DEADLINE_S)
    producer.close()
    # Without a group, it can stall for minutes if it learns of the topic before it requests its metadata.
    consumer = KafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", **credentials)
    assert next(consumer).value == b"a record"
    consumer.close()


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_aiokafka_authenticates_over_tls(broker: ServerProcess, mechanism: str) -> None:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.errors import KafkaConnectionError
    from aiokafka.helpers import create_ssl_context

    credentials = {
        "bootstrap_servers": (broker.work_dir / "secured").read_text(),
        "security_protocol": "SASL_SSL",
        "ssl_context": create_ssl_context(cafile=str(broker.work_dir / "tls" / "ca.pem")),
        "sasl_mechanism": mechanism,
        "sasl_plain_username": "alice",
        "sasl_plain_password": PASSWORD,
    }
    topic = f"aiokafka-{mechanism}"

    async def main() -> None:
        async with AIOKafkaProducer(**credentials) as producer:
            await producer.send_and_wait(topic, b"a record")
        async with AIOKafkaConsumer(
            topic, group_id=topic, auto_offset_reset="earliest", **credentials
        ) as consumer:
            assert (await consumer.getone()).value == b"a record"
        rejected = AIOKafkaProducer(**credentials | {"sasl_plain_password": "wrong"})
        try:
            with pytest.raises(KafkaConnectionError):
                await rejected.start()
        finally:
            await rejected.stop()

    run_program(asyncio.wait_for(main(), DEADLINE_S))


def test_user_command_lists_adds_and_removes_credentials(broker: ServerProcess) -> None:
    assert run_user_command(broker, "list") == (
        0,
        "admin  SCRAM-SHA-256 (4096), SCRAM-SHA-512 (4096)\nalice  SCRAM-SHA-256 (4096), SCRAM-SHA-512 (4096)\n",
        "",
    )
    secured = (broker.work_dir / "secured").read_text()
    assert run_user_command(broker, "list", config="librdkafka.properties", at=secured) == run_user_command(
        broker, "list"
    )
    once = ("--mechanism", "SCRAM-SHA-256", "--iterations", "8192", "--password-file", "-")
    assert run_user_command(broker, "add", "bob", *once, stdin="x\n") == (
        0,
        "Saved the credentials of user bob.\n",
        "",
    )
    assert "bob  SCRAM-SHA-256 (8192)\n" in run_user_command(broker, "list")[1]
    assert run_user_command(broker, "remove", "bob") == (
        0,
        "Removed the SCRAM-SHA-256 credentials of user bob.\n",
        "",
    )
    code, stdout, stderr = run_user_command(broker, "remove", "bob")
    assert (code, stdout) == (1, "")
    assert stderr == "pykbroker: This user has no credential for SCRAM-SHA-256.\n"
    code, _, stderr = run_user_command(broker, "add", "bob")
    assert (code, stderr) == (
        64,
        "pykbroker: standard input is not a terminal; give the password with --password-file FILE\n",
    )
    wrong = (broker.work_dir / "client.properties").read_text().replace(ADMIN_PASSWORD, "wrong")
    (broker.work_dir / "wrong.properties").write_text(wrong)
    code, _, stderr = run_user_command(broker, "list", config="wrong.properties")
    assert code == 69
    assert stderr.endswith(": authentication failed: the user or the password is wrong\n")


def test_passwords_appear_in_no_response_log_or_data_file(broker: ServerProcess) -> None:
    """This runs after the other tests of the module. Every password that they use contains "hunter2"."""
    credentials = {
        "bootstrap.servers": broker.bootstrap,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": "alice",
        "sasl.password": PASSWORD,
    }
    resource = ConfigResource(ConfigResource.Type.BROKER, "0")
    admin = AdminClient(credentials)
    (described,) = admin.describe_configs([resource]).values()
    assert "sasl.jaas.config" in described.result(DEADLINE_S)
    assert "hunter2" not in str({name: entry.value for name, entry in described.result().items()})
    assert "hunter2" not in broker.out + broker.err
    files = [path for path in Path(broker.data_dir).rglob("*") if path.is_file()]
    assert files
    assert [path for path in files if b"hunter2" in path.read_bytes()] == []
