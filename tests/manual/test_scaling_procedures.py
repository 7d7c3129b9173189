"""The manual's procedures give a new broker its share of many small topics, and empty it again."""

from __future__ import annotations

import json
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.processes.documented_cluster import (
    BOOTSTRAP,
    cluster_settings,
    consumed_values,
    start_cluster,
)
from tests.support.processes.procedures import Machines


def shares(machines: Machines) -> dict[int, tuple[int, int]]:
    """Return each broker's numbers of replicas and leaders."""
    topics = machines.run("a", f"pykbroker kafka-topics --list {BOOTSTRAP}").split()
    described = json.loads(
        machines.run("a", f"pykbroker topic describe {' '.join(topics)} --output json {BOOTSTRAP}")
    )
    partitions = [partition for topic in described for partition in topic["partitions"]]
    return {
        broker: (
            sum(broker in each["replicas"] for each in partitions),
            sum(broker == each["leader"] for each in partitions),
        )
        for broker in (1, 2, 3, 4)
    }


@pytest.mark.slower
@pytest.mark.timeout(600)
@pytest.mark.skipif(not all(map(shutil.which, ["bash", "curl"])), reason="needs bash and curl")
def test_added_broker_gets_its_share_and_is_emptied_again(tmp_path: Path) -> None:
    with closing(Machines(tmp_path)) as machines:
        start_cluster(machines, cluster_settings())
        machines.run("a", f"pykbroker topic create one-{{1..29}} --partitions 1 {BOOTSTRAP}")
        machines.run("a", f"pykbroker topic create three-{{1..30}} --partitions 3 {BOOTSTRAP}")

        machines.follow("operations.md", "Add a broker")
        assert shares(machines) == dict.fromkeys((1, 2, 3, 4), (90, 30))

        machines.follow("operations.md", "Decommission a broker")
        assert shares(machines) == {1: (120, 40), 2: (120, 40), 3: (120, 40), 4: (0, 0)}
        assert consumed_values(machines) == ["first"]
        assert machines.errors() == []
