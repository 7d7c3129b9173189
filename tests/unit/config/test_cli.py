"""The command line without a running broker: argument parsing, output and exit codes."""

from __future__ import annotations

import socket
from typing import Any

import pytest

from pykbroker import cli
from pykbroker.base.program_log import LEVELS
from pykbroker.cli.cluster.member import ClusterPlan
from pykbroker.cli.common.server_options import ServeOptions
from pykbroker.cli.servers import serve
from pykbroker.errors import ConfigError

# -- the arguments of `serve`

WELL_FORMED = [
    ([], {}),
    (
        ["--listen=127.0.0.1:0", "--data-dir=d", "--broker-id=3", "--config=f", "--ready-fd=7"],
        {"listen": "127.0.0.1:0", "data_dir": "d", "broker_id": "3", "config": "f", "ready_fd": 7},
    ),
    (["--set", "a=b", "--set=c=d=e", "--set", ""], {"set": ("a=b", "c=d=e", "")}),
    (["--listen", "a:1", "--listen", "b:2"], {"listen": "b:2"}),
    (["--broker-id", "-1"], {"broker_id": "-1"}),
    (["--data-dir", "--listen"], {"data_dir": "--listen"}),
    (["--data-dir="], {"data_dir": ""}),
    (["--metrics"], {"metrics": "9308"}),
    (["--metrics", "--listen", "a:1"], {"metrics": "9308", "listen": "a:1"}),
    (["--metrics", "9404"], {"metrics": "9404"}),
    (["--races", "--emulate", "3.9"], {"races": True, "emulate": "3.9"}),
    *((["--log-level", level], {"log_level": level}) for level in LEVELS),
]

HELP_OR_MALFORMED = [
    ["--help"],
    ["--bogus"],
    ["--races=no"],
    ["--listen"],
    ["stray"],
    ["--ready-fd", "x"],
    ["--ready-fd", "-1"],
    ["--log-level", "loud"],
    ["--", "--listen"],
]


def test_each_broker_of_a_cluster_has_its_own_metrics_port() -> None:
    def ports(metrics: str | None) -> list[str | None]:
        plan = ClusterPlan(2, "127.0.0.1:0", "d", metrics=metrics)
        return [plan.metrics_address(number) for number in range(2)]

    assert ports("9308") == ["9308", "9309"]
    assert ports("[::]:9308") == ["[::]:9308", "[::]:9309"]
    assert ports("0") == ["0", "0"]
    assert ports(None) == [None, None]
    with pytest.raises(ConfigError):
        ports("here")


@pytest.mark.parametrize(("arguments", "expected"), WELL_FORMED)
def test_serve_reads_its_options(
    arguments: list[str], expected: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[ServeOptions] = []

    def record_options(options: ServeOptions) -> int:
        seen.append(options)
        return 7

    monkeypatch.setattr(serve, "run_serve", record_options)
    assert cli.main(["serve", *arguments]) == 7
    assert vars(seen[0]) == vars(ServeOptions(**expected))


@pytest.mark.parametrize("arguments", HELP_OR_MALFORMED)
def test_help_and_malformed_arguments_start_no_broker(
    arguments: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def not_reached(options: ServeOptions) -> Any:
        raise AssertionError(options)

    monkeypatch.setattr(serve, "run_serve", not_reached)
    assert cli.main(["serve", *arguments]) == (0 if arguments == ["--help"] else 2)
    output = "".join(capsys.readouterr())
    assert (
        "Usage: pykbroker serve" in output or "requires an argument" in output or "not take a value" in output
    )


@pytest.mark.parametrize("arguments", [["--help"], ["fault", "--help"]])
def test_help_summaries_are_not_truncated(
    arguments: list[str], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Click truncates a summary that does not fit into 80 columns."""
    monkeypatch.setenv("COLUMNS", "80")
    assert cli.main(arguments) == 0
    commands = (
        capsys.readouterr().out.partition("Options:\n")[2].partition("\n\n")[2].partition("Examples:")[0]
    )
    listed = [line for line in commands.splitlines() if line.startswith(" ")]
    assert len(listed) > 2
    assert [line for line in listed if not line.endswith(".")] == []
    assert [line for line in listed if line.endswith("...")] == []


def test_unreachable_control_port_error_says_how_to_open_one(capsys: pytest.CaptureFixture[str]) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))  # The port is reserved, and does not listen.
        assert cli.main(["fault", "--control", str(taken.getsockname()[1]), "list"]) == 1
    assert "start `pykbroker dev --control PORT`" in capsys.readouterr().err


def test_settings_lists_all_settings(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["settings"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) > 450
    assert "num.partitions  int  1  used" in lines


def test_settings_describes_one_setting(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["settings", "group.initial.rebalance.delay.ms"]) == 0
    output = capsys.readouterr().out
    assert "default      0 (Kafka: 3000)" in output
    assert "status       used" in output
    assert cli.main(["settings", "compression.type"]) == 0  # Both a broker and a topic setting.
    output = capsys.readouterr().out
    assert "(broker)" in output
    assert "(topic)" in output
    assert cli.main(["settings", "ssl.provider"]) == 0
    assert "refused, unless it is Kafka's default" in capsys.readouterr().out
    assert cli.main(["settings", "SUPER_USERS"]) == 0  # This setting belongs to the authorizer.
    assert "status       used" in capsys.readouterr().out
    assert cli.main(["settings", "listener.name.external.ssl.client.auth"]) == 0
    assert "ssl.client.auth  (broker, for one listener)" in capsys.readouterr().out


def test_settings_suggests_a_name_for_a_misspelled_one(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["settings", "num.partitons"]) == 1
    assert (
        capsys.readouterr().err
        == "pykbroker: num.partitons is not a Kafka setting; did you mean num.partitions?\n"
    )


def test_usage_errors_exit_with_2(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["nonsense"]) == 2
    assert "No such command" in capsys.readouterr().err
