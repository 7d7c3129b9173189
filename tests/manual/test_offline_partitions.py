"""`pykbroker topic offline`, in the manual's procedure for an offline partition."""

from __future__ import annotations

from pykbroker.testing import Cluster
from tests.support.cli.fixtures import Run
from tests.support.processes.procedures import attempts, section


def test_offline_partition_is_recovered_as_the_manual_says(run_plain: Run) -> None:
    page = section("failures.md", "Recover an offline partition")
    blocks = [each.partition("```")[0].strip().splitlines() for each in page.split("```console")[1:]]
    assert len(blocks) == 3
    with Cluster(4) as cluster:
        address = cluster.brokers[0].bootstrap_servers
        create = "kafka-topics --create --topic orders --replica-assignment 1:2:3 --bootstrap-server"
        assert run_plain(*create.split(), address).code == 0
        outages = []
        for broker in cluster.brokers[1:]:
            for _ in range(10):
                cluster.produce("orders", b"a book")
            outages.append(cluster.kill(broker))
        for outage in outages[:2]:
            outage.remove()
        for command, *output in blocks:
            for _ in attempts():  # The restarted brokers may not have opened their logs yet.
                done = run_plain(*command.replace("a:9092", address).split()[2:])
                if (done.code, (done.out + done.err).split()) == (0, " ".join(output).split()):
                    break
            else:
                raise AssertionError(done)
        assert len(cluster.records("orders")) == 20
