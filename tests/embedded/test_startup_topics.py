"""An entry of `pykbroker.create.topics` that can never be created stops the startup."""

import pytest

from pykbroker.errors import ConfigError
from pykbroker.testing import Broker, Cluster

SETTING = "pykbroker.create.topics"


@pytest.mark.parametrize("entry", ["a:3:1:compacted", "a:0:1", "a:1:0", "a:1:2", "a/b:1:1"])
def test_permanent_error_stops_the_startup(entry):
    with pytest.raises(ConfigError, match=f"{SETTING}={entry}: cannot create this topic"):
        Broker({SETTING: f"fine:1:1,{entry}"})


@pytest.mark.parametrize("entry", ["a:1:3", "a:1:0", "a:1:2:compacted"])
def test_permanent_error_stops_a_cluster(entry):
    with pytest.raises(ConfigError, match=f"{SETTING}={entry}: cannot create this topic"):
        Cluster(2, {SETTING: entry})


def test_topic_waits_for_the_other_brokers():
    with Cluster(2, {SETTING: "a:3:2"}) as cluster:
        assert cluster.produce("a", "x", partition=2) == 0


def test_repeated_entry_is_an_error_only_if_it_differs():
    with pytest.raises(ConfigError, match="another entry has the topic a"):
        Broker({SETTING: "a:3:1,a:2:1"})
    with Broker({SETTING: "a:3:1,a:3:1"}) as broker:
        assert broker.topics["a"].partitions == 3
