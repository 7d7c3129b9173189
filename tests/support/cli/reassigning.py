"""Run `pykbroker reassign` against any cluster, act while it runs, and inspect the result."""

from __future__ import annotations

from collections import Counter

from pykbroker.tools.client import reassignment_requests
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import BROKER, TOPIC, describe_configs
from pykbroker.tools.reassignment.snapshot import read_snapshot_once
from tests.support.waiting import eventually
from wire.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest

ALTER_REASSIGNMENTS = reassignment_requests.alter_reassignments


class Operator:
    def __init__(self, run_plain, monkeypatch, bootstrap):
        self._run_plain = run_plain
        self._monkeypatch = monkeypatch
        self._bootstrap = bootstrap

    def run(self, line, code=0):
        result = self._run_plain(*line.split(), "--bootstrap-server", self._bootstrap)
        assert result.code == code, result
        return result

    def connect(self):
        return Cluster.bootstrap(self._bootstrap, None)

    def create(self, topics):
        """Create topics, each given by the replicas of its partitions, and wait until they have leaders."""
        rows = [
            CreatableTopic(
                name=name,
                num_partitions=-1,
                replication_factor=-1,
                assignments=[
                    CreatableReplicaAssignment(partition_index=index, broker_ids=replicas)
                    for index, replicas in enumerate(partitions)
                ],
            )
            for name, partitions in topics.items()
        ]
        with self.connect() as client:
            response = client.send_to_controller(CreateTopicsRequest(topics=rows, timeout_ms=20_000))
        assert not any(topic.error_code for topic in response.topics), response
        eventually(
            lambda: (
                {name for (name, _), state in self.partitions().items() if state.leader is not None}
                >= set(topics)
            )
        )

    def partitions(self):
        with self.connect() as client:
            return read_snapshot_once(client).partitions

    def replicas(self):
        return Counter(broker for state in self.partitions().values() for broker in state.brokers)

    def leaders(self):
        return Counter(state.leader for state in self.partitions().values())

    def throttles(self):
        """Return the throttle settings of all topics and brokers, by resource and name."""
        with self.connect() as client:
            resources = {(TOPIC, topic) for topic, _ in self.partitions()}
            resources |= {(BROKER, str(broker)) for broker in client.nodes()}
            return {
                (name, config.name): config.value
                for kind, name in resources
                for config in describe_configs(client, kind, name)
                if config.is_override and "throttled" in config.name
            }

    def on_start(self, before=lambda moves: None, after=lambda moves: None):
        """Call these around each request that starts reassignments, instead of the earlier ones."""

        def alter_reassignments(cluster, moves):
            before(moves)
            ALTER_REASSIGNMENTS(cluster, moves)
            after(moves)

        self._monkeypatch.setattr(reassignment_requests, "alter_reassignments", alter_reassignments)

    def interrupt(self, line):
        """Run a command, and press Ctrl-C once it has started its first reassignments."""

        def press_ctrl_c(_):
            raise KeyboardInterrupt

        self.on_start(after=press_ctrl_c)
        result = self.run(line, code=130)
        self.on_start()
        return result


def small_topics(count, brokers, factor):
    """Return topics of one and three partitions in turn, spread over the first brokers."""
    return {
        f"t{number}": [
            [(number // 2 + index + each) % brokers for each in range(factor)]
            for index in range(1 + number % 2 * 2)
        ]
        for number in range(count)
    }
