"""`--races` in a cluster."""

from contextlib import closing

from pykbroker.assembly.broker import Broker as Server
from pykbroker.races.catalog import Race
from pykbroker.testing import Cluster
from pykbroker_conformance.frame import transactions
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.reference import race_probes
from tests.support.waiting import DEADLINE_S

DELAY_S = 10
SLOW = {"pykbroker.races.delay.ms": DELAY_S * 1000}


def test_every_broker_of_a_cluster_learns_late_and_records_hits() -> None:
    with (
        Cluster(2, SLOW, races=True) as cluster,
        closing(Kafka(BrokerInfo(cluster.brokers[0].bootstrap_servers))) as kafka,
    ):
        coordinator = cluster.coordinator(transactional_id="writer")
        cluster.create_topic("orders")
        cluster.move_leader(
            "orders", to=cluster.brokers[coordinator is cluster.brokers[0]], timeout=DEADLINE_S
        )
        for each in cluster.brokers:
            each._node.run(complete_all)
        topic = kafka.wait_for_leaders("orders", 1)
        producer = transactions.transactional(kafka, "writer")
        producer.write(topic, b"x")
        assert producer.end(True).error_code == 0
        assert transactions.committed_values(kafka, topic) == []
        assert [hit[:3] for hit in cluster.race_hits] == [(Race.TRANSACTION_MARKERS, "Fetch", "topic orders")]

        created = race_probes.create(kafka).name
        for node in kafka.nodes:
            assert created not in {row.name for row in kafka._metadata(None, node).topics}


async def complete_all(server: Server) -> None:
    assert server.races is not None
    server.races.pending.complete()
