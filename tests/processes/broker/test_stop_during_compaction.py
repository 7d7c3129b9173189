"""`pykbroker serve` is stopped or killed while its child process compacts a log."""

import os
import signal
import sys
from pathlib import Path

import pytest

from pykbroker.server.upkeep.cleaner.in_child import LARGE_PASS_RECORDS, has_resources_for_child
from tests.support.batches import records_in
from tests.support.processes.proc_files import EXITED, STOPPED, children_of, open_files, state_of
from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient
from tests.support.waiting import eventually
from wire.records.record import Record, build_batch

pytestmark = pytest.mark.skipif(
    sys.platform != "linux" or not has_resources_for_child(),
    reason="this needs /proc, and two CPUs for the child",
)

KEYS = 10_000
SETTINGS = {"log.cleanup.policy": "compact", "log.cleaner.backoff.ms": "100", "log.roll.ms": "1000"}
THROTTLE = "--set=log.cleaner.io.max.bytes.per.second=1"  # The pass would take weeks.


@pytest.fixture
def server(tmp_path):
    with ServerProcess(tmp_path, THROTTLE, settings=SETTINGS) as server:
        yield server.start()


@pytest.fixture
def child(server):
    """The child of a throttled pass, which has begun to read its log."""
    broker = server.process.pid
    batch = build_batch([Record(0, 1, b"%d" % key, b"v") for key in range(KEYS)])
    with SocketClient(server.address) as client:
        client.create_topic("t")
        for _ in range(LARGE_PASS_RECORDS // KEYS):
            assert client.produce("t", batch).error_code == 0
        assert not children_of(broker)
        client.produce("t", build_batch([Record(0, 5000, b"rolls the segment", b"v")]))
    (child,) = eventually(lambda: children_of(broker))
    eventually(lambda: b"cleaner.child" in Path(f"/proc/{child}/cmdline").read_bytes())
    eventually(lambda: any(path.endswith(".log") for path in open_files(child)))
    yield child
    if state_of(child) == STOPPED:
        os.kill(child, signal.SIGKILL)


@pytest.mark.parametrize(("number", "exit_code"), [(signal.SIGTERM, 0), (signal.SIGINT, 130)])
def test_signal_ends_the_broker_and_its_child(server, child, number, exit_code):
    assert server.signal(number) == exit_code
    assert state_of(child) == EXITED
    assert not server.warnings_and_errors()


def test_orphaned_child_harms_nothing_and_exits(server, child):
    os.kill(child, signal.SIGSTOP)
    assert not [name for name in open_files(child) if name.startswith("socket:") or name.endswith(".lock")]
    server.kill()
    (log_dir,) = server.data_dir.glob("*/t-0")
    (log_dir / f"{0:020}.log.cleaned-0123456789abcdef.tmp").write_bytes(b"of a child that was killed too")
    server.arguments.remove(THROTTLE)
    server.start()
    eventually(lambda: "Compacted t-0" in server.err)
    os.kill(child, signal.SIGCONT)
    eventually(lambda: state_of(child) == EXITED)

    assert not list(log_dir.glob("*.cleaned*"))
    with SocketClient(server.address) as client:
        offsets = [record.offset for record in records_in(client.fetch("t").records)]
    assert offsets == list(range(LARGE_PASS_RECORDS - KEYS, LARGE_PASS_RECORDS))
    assert not server.log_lines("ERROR")
    assert "in a thread" not in server.err
