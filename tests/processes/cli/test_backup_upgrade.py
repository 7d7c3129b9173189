"""This version verifies, restores and continues the backups that earlier releases have written."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Broker
from tests.support.cli.backups import Site, begin, bounds, set_offset, unread, values, write_transactions
from tests.support.cli.fixtures import Run
from tests.support.processes.doc_examples import check_output
from tests.support.processes.process import PYKBROKER, ServerProcess
from tests.support.processes.releases import RELEASES, check_out
from tests.support.registry.rest_client import register, send
from tests.support.waiting import DEADLINE_S

RELEASES_WITH_BACKUP = [version for version in RELEASES if not version.startswith("1.")]
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


def fill_and_back_up(checkout: Path, work_dir: Path, backup: Path) -> Path:
    """Run the broker and the commands of `checkout`, and return the data directory of the stopped broker."""
    environ = {"PYTHONPATH": str(checkout)}
    with ServerProcess(work_dir, settings=AUTHORIZER, environ=environ) as broker:
        broker.start()

        def run(command: str, *arguments: str) -> None:
            # `python -m` imports from the working directory first.
            check_output(
                checkout, *PYKBROKER, *command.split(), *arguments, "--bootstrap-server", broker.bootstrap
            )

        run("topic create orders")
        producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "shop"})
        producer.init_transactions(DEADLINE_S)
        begin(producer, "a", "b")
        producer.commit_transaction(DEADLINE_S)
        begin(producer, "aborted")
        producer.abort_transaction(DEADLINE_S)
        begin(producer, "c")
        producer.commit_transaction(DEADLINE_S)
        del producer

        run("topic create customers --set cleanup.policy=compact")
        run("produce customers --key-separator : --null gone ann:1 bob:2 ann:gone")
        run("group reset billing --topic orders --to 1 --execute")
        run("acl allow shop write --topic orders")
        run("config set user shop producer_byte_rate=1000")
        options = ("--host=127.0.0.1", "--port=0", f"--bootstrap-server={broker.bootstrap}")
        with ServerProcess(
            work_dir / "registry", *options, command="registry", default_options=False, environ=environ
        ) as registry:
            register(f"http://{registry.start().bootstrap}", "orders-value", '"string"')

        run("backup", str(backup))
        assert broker.stop() == 0
    return broker.data_dir


def assert_restored(site: Site) -> None:
    for topic in ("orders", "customers"):
        assert site.new.records(topic) == site.old.records(topic)
        assert bounds(site.new, topic) == bounds(site.old, topic)
        assert site.new.topics[topic].config == site.old.topics[topic].config
    assert site.new.groups["billing"].offsets == site.old.groups["billing"].offsets
    for command in (("acl", "list"), ("config", "describe", "user", "shop")):
        assert "shop" in site.run(site.new, *command).out
        assert site.run(site.new, *command).out == site.run(site.old, *command).out
    assert send(site.new.schema_registry_url, "GET", "/schemas/ids/1")[1]["schema"] == '"string"'


@pytest.mark.slower
@pytest.mark.parametrize("version", RELEASES_WITH_BACKUP)
def test_backup_of_a_release_is_verified_restored_and_continued(
    run_plain: Run, tmp_path: Path, version: str
) -> None:
    backup = tmp_path / "backup"
    data_dir = fill_and_back_up(check_out(RELEASES[version], tmp_path), tmp_path / "broker", backup)

    with Broker(AUTHORIZER, data_dir=str(data_dir)) as upgraded:
        with Broker(AUTHORIZER) as target:
            site = Site(run_plain, upgraded, target, shutil.copytree(backup, tmp_path / "damaged"))
            segment = site.segments()[-1]
            segment.write_bytes(segment.read_bytes()[:-1] + b"?")
            assert "checksum" in site.restore(code=1).err

            site.path = backup
            site.restore()
            assert_restored(site)
            assert values(target, "customers") == ["1", "2", None]
            assert unread(target, "billing") == ["b", "c"]

        write_transactions(upgraded, (False, ["aborted"]), (True, ["d"]))
        upgraded.produce("customers", "3", key="bob")
        set_offset(upgraded, "billing", 2)
        assert register(upgraded.schema_registry_url, "customers-value", '"int"') == 2
        site.backup()
        assert [len(site.generations(topic)) for topic in ("orders", "customers", "_schemas")] == [1, 1, 1]

        with Broker(AUTHORIZER) as site.new:
            site.restore()
            assert_restored(site)
            assert values(site.new) == ["a", "b", "c", "d"]
            assert unread(site.new, "billing") == ["c", "d"]
            assert send(site.new.schema_registry_url, "GET", "/schemas/ids/2")[1]["schema"] == '"int"'
