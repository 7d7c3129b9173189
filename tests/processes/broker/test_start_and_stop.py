"""At startup, a broker serves what it can of a damaged data directory, or exits with a one-line error."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from pykbroker.base.machine.files import DiskFiles
from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient, batch
from tests.support.waiting import eventually
from zk.embedded import EmbeddedStore


def test_unreadable_partition_and_unknown_directories_do_not_affect_other_partitions(
    own_broker: ServerProcess,
) -> None:
    own_broker.start()
    with SocketClient(own_broker.address) as client:
        for name in ("good", "bad"):
            assert client.create_topic(name) == 0
            assert client.produce(name, batch(b"v")).error_code == 0
    own_broker.kill()
    logs = own_broker.data_dir / "log"
    segment = logs / "bad-0" / f"{0:020}.log"
    segment.rename(segment.with_suffix(".away"))
    segment.mkdir()
    for name in ("lost+found", "good-0.bak", "x" * 200 + "-7.0123-delete", "odd-00", "odd-99999999999"):
        (logs / name).mkdir()
        (logs / name / "file").write_bytes(b"")
    own_broker.start()
    with SocketClient(own_broker.address) as client:
        assert client.fetch("good").high_watermark == 1
        assert client.fetch("bad").error_code == 56  # KAFKA_STORAGE_ERROR
    assert own_broker.stop() == 0
    assert "Traceback" not in own_broker.err
    segment.rmdir()
    segment.with_suffix(".away").rename(segment)
    own_broker.start()
    with SocketClient(own_broker.address) as client:
        assert client.fetch("bad").high_watermark == 1


@pytest.mark.slower
def test_startup_on_a_full_disk_exits_without_a_traceback(own_broker: ServerProcess) -> None:
    """The file size limit rises in steps, so that each write to the metadata log is the first to fail once."""
    own_broker.start()
    own_broker.kill()
    (log,) = (own_broker.store_dir / "version-2").glob("log.*")
    size = len(log.read_bytes().rstrip(b"\0"))
    failed_starts = 0
    for more in range(0, 700, 100):
        own_broker.limit_file_bytes = size + more
        with open(own_broker.launch(), encoding="ascii") as ready:
            if ready.readline():
                own_broker.kill()
                continue
        failed_starts += 1
        assert own_broker.wait() in range(64, 79)
        assert "Traceback" not in own_broker.err
        assert "store" in own_broker.log_lines("ERROR")[-1]
    assert failed_starts, "no write reached the file size limit"
    own_broker.limit_file_bytes = None
    own_broker.start()


def test_topic_deletion_interrupted_by_a_kill_completes_at_startup(own_broker: ServerProcess) -> None:
    """The topic is only marked for deletion. The next start removes its metadata and its logs."""
    own_broker.start()
    with SocketClient(own_broker.address) as client:
        for name in ("t" * 249, "kept"):
            assert client.create_topic(name, partitions=3) == 0
    own_broker.kill()
    trio.run(mark_for_deletion, own_broker.store_dir, "t" * 249)
    own_broker.start()
    with SocketClient(own_broker.address) as client:
        assert [topic.name for topic in client.call("Metadata", 9, topics=None).topics] == ["kept"]
    eventually(lambda: not list((own_broker.data_dir / "log").glob("t*")))
    assert own_broker.warnings_and_errors() == []


async def mark_for_deletion(directory: Path, topic: str) -> None:
    store = EmbeddedStore.open(str(directory), now_ms=lambda: 1, files=DiskFiles())
    await store.create(f"/admin/delete_topics/{topic}")
    await store.close()


def test_listener_host_name_is_advertised_unresolved(tmp_path: Path) -> None:
    """Clients compare it with the name in the certificate, which an IP address would not match."""
    broker = ServerProcess(
        tmp_path, "--listen", "localhost:0", "--data-dir", str(tmp_path / "data"), default_options=False
    )
    try:
        broker.start()
        with SocketClient(broker.address) as client:
            [advertised] = client.call("Metadata", 12, topics=None).brokers
        assert (advertised.host, advertised.port) == ("localhost", broker.address[1])
    finally:
        broker.kill()
