"""The command output in the README and docs/tools/commands.md is current, and the examples in each --help are valid."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from pykbroker import cli
from pykbroker.cli.commands import KAFKA_SCRIPTS, MODULES, commands
from pykbroker.cli.common.command_tree import Command, CommandGroup, import_command, read_help
from pykbroker.cli.conformance_suite import suite_run
from pykbroker.errors import StartError
from pykbroker.testing import Broker
from pykbroker.tools.registry.settings import CommandLine
from tests.support.cli.fixtures import Run
from tests.support.paths import ROOT


def leaf_commands(group: click.Group, context: click.Context) -> Iterator[click.Command]:
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        assert command is not None
        yield command
        if isinstance(command, click.Group):
            yield from leaf_commands(command, click.Context(command, context, name))


@pytest.mark.slower
def test_help_examples_of_each_command_parse(monkeypatch: pytest.MonkeyPatch) -> None:
    """Click parses each example, but does not run it."""
    context = click.Context(commands, info_name="pykbroker")
    names = [name for name in commands.list_commands(context) if name in MODULES]
    for top in names:
        command = commands.get_command(context, top)
        assert isinstance(command, Command | CommandGroup)
        for each in [command, *(leaf_commands(command, context) if isinstance(command, click.Group) else ())]:
            assert isinstance(each, Command | CommandGroup)
            assert each.examples, f"{top} {each.name}"
            assert "Examples:" in each.get_help(click.Context(each, context, each.name))
            for example in each.examples:
                parse_example(example, context)


def test_summary_in_the_source_is_that_of_the_command() -> None:
    for name, module in MODULES.items():
        outline = click.Command(name, help=read_help(module))
        assert outline.get_short_help_str(80) == import_command(module).get_short_help_str(80)


def test_help_lists_each_command_once_and_leaves_the_scripts_to_their_own_list() -> None:
    def listed(option: str) -> list[str]:
        text = CliRunner().invoke(commands, [option]).output
        return re.findall(r"^  (?!pykbroker)([a-z][a-z-]+)(?:  |$)", text, re.MULTILINE)

    assert sorted(listed("--help")) == sorted(MODULES.keys() - KAFKA_SCRIPTS)
    assert listed("--list-scripts") == sorted(KAFKA_SCRIPTS)


def parse_example(example: str, context: click.Context) -> None:
    """Parse a command line, or raise click.UsageError."""
    words = shlex.split(example.rpartition(" | ")[2].partition(" < ")[0])
    assert words.pop(0) == "pykbroker"
    command: click.Command | None = commands
    while isinstance(command, click.Group):
        command = command.get_command(context, words.pop(0))
    assert command is not None, example
    command.make_context(command.name, words)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("topcis", "topic"),
        ("list topics", "topic list"),
        ("delete group readers", "group delete"),
        ("topic ls", "topic list"),
        ("topic lsit", "topic list"),
        ("topic rm orders", "topic delete"),
        ("topic orders", "topic describe orders"),
        ("group readers", "group describe readers"),
        ("user create alice", "user add"),
        ("kafka-topic --list", "kafka-topics"),
        ("consumer", "consume"),
    ],
)
def test_unknown_command_suggests_the_right_one(typed: str, meant: str, run_plain: Run) -> None:
    done = run_plain(*typed.split())
    assert done.code == 2
    assert f"Did you mean 'pykbroker {meant}'?" in done.err


def test_bootstrap_server_is_read_from_the_environment(
    run_plain: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYKBROKER_BOOTSTRAP_SERVER", broker.bootstrap_servers)
    assert run_plain("topics").code == 0


@pytest.mark.parametrize(
    ("typed", "follows"),
    [
        ("to", "topic"),
        ("topic cr", "create"),
        ("topic create --par", "--partitions"),
        ("topic list --out", "--output"),
    ],
)
def test_shell_completion_completes_commands(
    typed: str, follows: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("_PYKBROKER_COMPLETE", "bash_complete")
    monkeypatch.setenv("COMP_WORDS", f"pykbroker {typed}")
    monkeypatch.setenv("COMP_CWORD", str(len(typed.split())))
    with pytest.raises(SystemExit):
        cli.main([])
    assert capsys.readouterr().out == f"plain,{follows}\n"


@pytest.mark.parametrize(("name", "mode"), [("listeners", "read-only"), ("log.retention.ms", "cluster-wide")])
def test_settings_shows_the_update_mode_that_applies(name: str, mode: str, run_plain: Run) -> None:
    assert f"  update mode  {mode}\n" in run_plain("settings", name).out


@pytest.mark.parametrize("command", ["dev", "serve", "cluster"])
def test_help_shows_no_default_for_a_port_that_is_closed_by_default(command: str, run_plain: Run) -> None:
    text = run_plain(command, "--help").out
    assert "[off]" in text
    assert not re.search(r"\[(9090|8081|9308)\]", text)


def test_no_authentication_reaches_the_registry(run_plain: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_settings(_variables: object, command_line: CommandLine, **_: object) -> None:
        raise StartError(f"no_authentication={command_line.no_authentication}", 1)

    monkeypatch.setattr("pykbroker.cli.servers.registry.read_settings", read_settings)
    monkeypatch.setattr("pykbroker.cli.servers.registry.configure_process", lambda _: None)
    assert run_plain("registry", "--no-authentication").err == "pykbroker: no_authentication=True\n"


def test_timeout_reaches_the_suite(run_plain: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    passed: list[str] = []
    monkeypatch.setattr(
        suite_run, "run", lambda plan: passed.extend(suite_run.pytest_arguments(plan, ROOT, []))
    )
    assert run_plain("conformance", "127.0.0.1:1", "--timeout", "7").err == ""
    assert any(each.endswith("=7.0") for each in passed)
