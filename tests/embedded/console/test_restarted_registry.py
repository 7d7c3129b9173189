"""A development broker restarts with an empty registry, and gives the same ID to another schema."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import ExitStack, contextmanager

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.routes import ConsoleApi
from pykbroker.tools.registry.values.client import RegistryClient, schema_document
from pykbroker_conformance.harness.process import free_port
from tests.support.waiting import eventually

FIRST = {"topic": "t", "partition": 0, "offset": 0}


@pytest.fixture
def ports():
    """Return the ports of the broker and of its registry."""
    return free_port(), free_port()


@contextmanager
def broker_with_order(ports, *fields):
    """Its topic has one record, whose two fields have the values 1 and 2."""
    schema = {"type": "record", "name": "Order", "fields": [{"name": name, "type": "int"} for name in fields]}
    with Broker(port=ports[0]) as broker:
        broker.open_schema_registry(ports[1])
        document = schema_document("AVRO", json.dumps(schema))
        assert RegistryClient(broker.schema_registry_url).register("t-value", document).id == 1
        broker.produce("t", b"\0\0\0\0\x01\x02\x04")
        yield broker


def test_console_reads_and_writes_with_the_new_schema(ports):
    with ClientPool(f"127.0.0.1:{ports[0]}") as pool:
        api = ConsoleApi(pool, None, may_write=True, schemas=RegistryClient(f"127.0.0.1:{ports[1]}"))

        def shown():
            return json.loads(api.handle("GET", "record", FIRST)["value"]["decoded"]["text"])

        with broker_with_order(ports, "qty", "cents"):
            assert shown() == {"qty": 1, "cents": 2}
        with broker_with_order(ports, "cents", "qty") as broker:
            assert shown() == {"cents": 1, "qty": 2}
            edit = {"topic": "t", "like": FIRST, "value": {"schema": '{"qty": 5, "cents": 7}'}}
            api.handle("POST", "apply", {"change": api.handle("POST", "produce", edit)["change"]})
            assert broker.records("t")[1].value == b"\0\0\0\0\x01\x0e\x0a"


@contextmanager
def running(line, ports, output):
    """Run a command in the folder of `output`, which gets all that it prints."""
    arguments = line.format(registry=f"http://127.0.0.1:{ports[1]}").split()
    command = [sys.executable, "-m", "pykbroker", *arguments, "--bootstrap-server", f"127.0.0.1:{ports[0]}"]
    with (
        output.open("w") as file,
        subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=file, stderr=file, cwd=output.parent, bufsize=0
        ) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


EACH_CONSUMER = pytest.mark.parametrize(
    "line",
    [
        "consume t --schema-registry {registry}",
        "kafka-avro-console-consumer --topic t --partition 0 --offset earliest --property schema.registry.url={registry}",
    ],
)


@pytest.mark.slower(keep=1)
@EACH_CONSUMER
def test_consumer_decodes_with_the_new_schema(ports, tmp_path, line):
    output = tmp_path / "output"

    def printed():
        return output.read_text().replace(" ", "")

    with ExitStack() as stack:
        with broker_with_order(ports, "qty", "cents"):
            stack.enter_context(running(line, ports, output))
            eventually(lambda: '{"qty":1,"cents":2}' in printed(), what=output.read_text)
        eventually(lambda: "All brokers are down" in output.read_text())
        with broker_with_order(ports, "cents", "qty") as broker:
            broker.produce("t", b"\0\0\0\0\x01\x06\x08")
            eventually(lambda: '{"cents":3,"qty":4}' in printed(), what=output.read_text)


@EACH_CONSUMER
def test_consumer_keeps_its_schemas_until_the_registry_is_back(ports, tmp_path, line):
    output = tmp_path / "output"

    def printed():
        return output.read_text().replace(" ", "")

    with ExitStack() as stack:
        with broker_with_order(ports, "qty", "cents"):
            stack.enter_context(running(line, ports, output))
            eventually(lambda: '{"qty":1,"cents":2}' in printed(), what=output.read_text)
        eventually(lambda: "All brokers are down" in output.read_text())
        with Broker(port=ports[0]) as broker:
            broker.produce("t", b"\0\0\0\0\x01\x02\x04", b"\0\0\0\0\x01\x06\x08")
            eventually(lambda: '{"qty":3,"cents":4}' in printed(), what=output.read_text)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    "line",
    [
        "produce counts --value-schema count.avsc --schema-registry {registry}",
        "kafka-avro-console-producer --topic counts --property value.schema.file=count.avsc"
        " --property schema.registry.url={registry}",
    ],
)
def test_producer_waits_for_the_registry_and_registers_again(ports, tmp_path, line):
    output = tmp_path / "output"
    (tmp_path / "count.avsc").write_text('"int"')

    with ExitStack() as stack:
        with broker_with_order(ports, "qty", "cents") as broker:
            producer = stack.enter_context(running(line, ports, output))
            producer.stdin.write(b"1\n")
            assert broker.records("counts", 1)[0].value == b"\0\0\0\0\x02\x02"
        eventually(lambda: "All brokers are down" in output.read_text())
        producer.stdin.write(b"3\n")
        eventually(lambda: "Waiting for the schema registry" in output.read_text(), what=output.read_text)

        with Broker(port=ports[0]) as broker:
            broker.create_topic("counts")
            broker.open_schema_registry(ports[1])
            assert broker.records("counts", 1)[-1].value == b"\0\0\0\0\x01\x06"
