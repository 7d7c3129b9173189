"""A dynamic password is refused if the metadata is in a ZooKeeper server, and accepted in the brokers' own stores."""

from __future__ import annotations

import json
import os

import trio

from pykbroker.testing import Cluster
from tests.support.processes.process import ServerProcess
from zk.client import ClientStore

PASSWORD = "listener.name.other.ssl.key.password"


def broker_config(zookeeper, write=None):
    """Return the dynamic settings in the znode of broker 0. With `write`, create it first."""

    async def main():
        store = ClientStore(zookeeper.bootstrap, timeout_ms=10_000, random_bytes=os.urandom)
        async with store.running():
            if write is not None:
                await store.create("/config")
                await store.create("/config/brokers")
                await store.create("/config/brokers/0", json.dumps({"version": 1, "config": write}).encode())
            data, _ = await store.get("/config/brokers/0")
        return json.loads(data)["config"]

    return trio.run(main)


def test_zookeeper_gets_no_new_password_and_a_stored_one_stays(run_plain, tmp_path):
    with ServerProcess(tmp_path / "zk", command="zookeeper").start() as zookeeper:
        broker_config(zookeeper, write={PASSWORD: "stored-earlier"})
        with ServerProcess(tmp_path / "broker", "--zookeeper", zookeeper.bootstrap).start() as broker:

            def alter(*change):
                entity = "--alter", "--broker", "0", "--bootstrap-server", broker.bootstrap
                return run_plain("kafka-configs", *entity, *change)

            for name in PASSWORD, "ssl.truststore.password", "listener.name.other.plain.sasl.jaas.config":
                refused = alter("--add-config", f"{name}=new-secret")
                assert refused.code == 1
                assert "would be stored as clear text" in refused.err
                assert "new-secret" not in refused.err + broker.err

            assert alter("--add-config", "log.retention.ms=1000000").code == 0
            assert broker_config(zookeeper) == {PASSWORD: "stored-earlier", "log.retention.ms": "1000000"}
            assert "Ignoring an invalid dynamic setting" not in broker.err
            assert alter("--delete-config", PASSWORD).code == 0
            assert broker_config(zookeeper) == {"log.retention.ms": "1000000"}


def test_cluster_of_the_test_api_accepts_a_password(run_plain):
    with Cluster(2) as cluster:
        change = "--alter", "--broker", "1", "--add-config", f"{PASSWORD}=secret"
        assert run_plain("kafka-configs", *change, "--bootstrap-server", cluster.bootstrap_servers).code == 0
