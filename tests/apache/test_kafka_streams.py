"""Kafka Streams counts words exactly once, with a state store, while the broker is killed and restarted.

The program is compat-tests/clients/programs/java-streams. The test is skipped if Java or the jars are missing.
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from pykbroker_conformance.clients.drivers.building import command
from pykbroker_conformance.clients.word_count import WordCount
from pykbroker_conformance.harness.fetched import Unavailable
from tests.support.processes.process import ServerProcess

KILLS, LINES = 3, 1000


@pytest.mark.slower
@pytest.mark.timeout(1200)
def test_words_are_counted_exactly_once_despite_broker_kills(tmp_path: Path) -> None:
    """Each word's counts are committed once and in order: 1, 2, 3 and so on. Each kill interrupts a transaction."""
    try:
        command("java-streams", "WordCount")
    except Unavailable as error:
        pytest.skip(str(error))
    broker = ServerProcess(tmp_path / "broker").start()
    port = broker.address[1]
    count = WordCount(broker.bootstrap)
    count.make_topics()
    try:
        with count.instance(tmp_path / "state") as counting, closing(count):
            for _ in range(KILLS):
                before = count.expected_counts.total()
                count.write(LINES)
                count.read_until(before + 1)
                while not count.has_open_transaction():
                    count.write(LINES // 10)
                broker.kill()
                broker = ServerProcess(tmp_path / "broker", "--listen", f"127.0.0.1:{port}").start()
            count.write(LINES)
            count.check()
            assert counting.poll() is None, "Kafka Streams stopped"
    finally:
        broker.kill()
