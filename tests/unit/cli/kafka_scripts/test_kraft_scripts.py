"""The Kafka scripts that Dockerfiles and Compose files use to format, start and inspect a broker."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from pykbroker.base.machine.files import DiskFiles
from pykbroker.cli.common.server_options import ServeOptions
from pykbroker.log.directories.log_manager import LogManager
from tests.support.cli.fixtures import Run

ID = "MkU3OEVBNTcwNTJENDM2Qg"


def test_kafka_storage_format_sets_the_cluster_id(run_plain: Run, tmp_path: Path) -> None:
    log_dir, file = tmp_path / "logs", tmp_path / "server.properties"
    file.write_text(f"log.dirs={log_dir}\nprocess.roles=broker,controller\nnode.id=1\n")
    assert "does not exist" in run_plain("kafka-storage", "info", "--config", str(file)).out
    random_id = run_plain("kafka-storage", "random-uuid").out
    assert re.fullmatch(r"[\w-]{22}\n", random_id)
    form = ("kafka-storage", "format", "-t", ID, "-c", str(file), "--standalone")
    assert run_plain(*form) == (0, f"Formatting {log_dir}.\n", "")
    assert "already formatted. Use --ignore-formatted" in run_plain(*form).err
    assert run_plain(*form, "-g").out == "All of the log directories are already formatted.\n"
    info = run_plain("kafka-storage", "info", "-c", str(file))
    assert (info.code, f"Found metadata: {{cluster.id={ID}, version=0}}" in info.out) == (0, True)
    dirs = LogManager.open(DiskFiles(), [str(log_dir)])
    assert (dirs.cluster_id, dirs.formatted_for, dirs.has_new_directory) == (None, ID, True)
    dirs.identify(1, ID)
    dirs.abandon()
    dirs = LogManager.open(DiskFiles(), [str(log_dir)])
    assert (dirs.cluster_id, dirs.formatted_for, dirs.has_new_directory) == (ID, None, False)
    dirs.abandon()


def test_kafka_server_start_passes_its_overrides_to_serve(
    run_plain: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[ServeOptions] = []
    monkeypatch.setattr(
        "pykbroker.cli.kafka_scripts.kafka_server_start.run_serve", lambda options: seen.append(options) or 7
    )
    done = run_plain("kafka-server-start.sh", "server.properties", "--override", "a=b", "--override", "c=d")
    assert done.code == 7
    assert [vars(each) for each in seen] == [
        vars(ServeOptions(config="server.properties", set=("a=b", "c=d")))
    ]


def test_kafka_server_stop_fails_and_suggests_kill(run_plain: Run) -> None:
    done = run_plain("kafka-server-stop")
    assert (done.code, "kill PID" in done.err) == (1, True)


def test_kafka_metadata_quorum_reports_the_controller_as_leader(run: Run) -> None:
    output = run("kafka-metadata-quorum", "describe", "--status").out
    assert re.search(r"^LeaderId: +0$", output, re.MULTILINE)
    assert run("kafka-metadata-quorum", "describe", "--replication").code == 1
    assert "add-controller: not supported" in run("kafka-metadata-quorum", "add-controller").err


def test_kafka_features_describes_and_validates_levels(run: Run) -> None:
    change = ("kafka-features", "downgrade", "--feature", "transaction.version=1")
    assert run(*change, "--dry-run").out == "transaction.version can be downgraded to 1.\n"
    assert "Feature: transaction.version  " in run("kafka-features", "describe").out
    missing = run("kafka-features", "upgrade", "--feature", "x=1")
    assert (missing.code, missing.out.startswith("Could not upgrade x to 1. ")) == (1, True)


def test_kafka_client_metrics_manages_subscriptions(run: Run) -> None:
    metrics = "kafka-client-metrics"
    set_up = (
        "--alter",
        "--name",
        "all",
        "--interval",
        "30000",
        "--metrics",
        "a.,b.",
        "--match",
        "client_id=app.*",
    )
    assert run(metrics, *set_up).out == "Altered client metrics config for all.\n"
    assert run(metrics, "--list").out == "all\n"
    output = run(metrics, "--describe").out
    assert output.startswith("Client metrics configs for all are:\n  ")
    assert {"  interval.ms=30000", "  metrics=a.,b.", "  match=client_id=app.*"} <= {*output.splitlines()}
    run(metrics, "--alter", "--name", "all", "--interval", "")
    assert "interval.ms=30000\n" not in run(metrics, "--describe", "--name", "all").out
    assert run(metrics, "--delete", "--name", "all").out == "Deleted client metrics config for all.\n"
    assert run(metrics, "--list").out == "\n"
    assert "needs one of --name NAME and --generate-name" in run(metrics, "--alter", "--metrics", "a").err
