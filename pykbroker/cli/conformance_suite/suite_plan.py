"""The options of `pykbroker conformance`, and the rules for combining them."""

from __future__ import annotations

import os
from collections.abc import Sequence

import click

from pykbroker.base.processes.programs import split_command
from pykbroker.cli.common.options import Options, argument, flag, option
from pykbroker.tools.client.errors import CommandError

USAGE_ERROR = 2  # exit code

FORMATS = {".html": "html", ".json": "json", ".xml": "junit"}
"""Maps file extensions to report formats."""

STDOUT = ""
"""Stands for standard output instead of a file."""


def report_files(_context: click.Context, _option: click.Parameter, given: Sequence[str]) -> dict[str, str]:
    """Map each requested report format to its file, or to STDOUT."""
    files = {}
    for path in given:
        extension = os.path.splitext(path)[1]
        if path in FORMATS.values():
            files[path] = STDOUT
        elif extension in FORMATS:
            files[FORMATS[extension]] = os.path.abspath(path)
        else:
            raise click.BadParameter(
                f"{path!r}; give a file that ends in {', '.join(FORMATS)}, or json to print it"
            )
    if [*files.values()].count(STDOUT) > 1:
        raise click.BadParameter("only one report can be printed; give files for the others")
    return files


existing_file = click.Path(exists=True, dir_okay=False, resolve_path=True)


class SuitePlan(Options):
    """The options of a run. Either `address` or `start` is given. `reports` maps formats to files."""

    address: str | None = argument("[HOST:PORT]")
    cases: tuple[str, ...] = argument("[CASE]...")
    start: str | None = option(
        "COMMAND",
        "Instead of HOST:PORT, start the broker with this command, so that the suite can restart it."
        " {port} stands for its port, and {data} for a directory that survives restarts.",
    )
    nodes: int | None = option(
        "N",
        "With --start, run the command N times to form a cluster. {id} stands for the node's number from 1 to N, {ports}"
        " for all nodes' ports, and {peer_ports} for one more port per node. [1]",
        minimum=1,
        maximum=9,
    )
    allow_cluster_changes: bool = flag(
        "With HOST:PORT, also run the cases that could change foreign topics or the whole cluster, such as an unclean"
        " leader election for all partitions. These can lose data."
    )
    only: str | None = option("AREA,...", "Run only these areas of the suite, such as groups or records.")
    words: str | None = option("-k WORDS", "Run the cases whose names match this pytest expression.")
    list_file: str | None = option(
        "--cases FILE", "Run the cases listed in this file, one per line.", type=existing_file
    )
    quick: bool = flag("Test fewer versions of each request, and leave out the slow cases.")
    clients: str | None = option(
        "NAME,...",
        "Also run the scenarios of these installed client libraries; python means confluent-kafka,kafka-python,aiokafka.",
    )
    command_config: str | None = option(
        "FILE", "Client settings for a broker that requires SASL or TLS.", type=existing_file
    )
    listeners: tuple[str, ...] = option(
        "--listener PROTOCOL=HOST:PORT",
        "Another listener of the broker (SSL, SASL_PLAINTEXT or SASL_SSL), for the security cases; may be repeated.",
    )
    credentials: str | None = option(
        "FILE", "A JSON file with the users for these listeners.", type=existing_file
    )
    known_failures: str | None = option(
        "FILE", "Expected failures: one case per line, followed by # and the reason.", type=existing_file
    )
    write_known_failures: str | None = option(
        "FILE",
        "Write this run's failures to a file, with which the next run passes.",
        type=click.Path(dir_okay=False, writable=True, resolve_path=True),
    )
    reports: dict[str, str] = option(
        "--output FILE",
        "Write a report: FILE.html, FILE.json, or FILE.xml (JUnit). `--output json` prints it instead.",
        callback=report_files,
    )
    workers: int | None = option(
        "N", "The number of checks that run in parallel. [2 per CPU]", minimum=1, maximum=64
    )
    timeout: float = option(
        "SECONDS", "The time limit of each check.", shown_default=30.0, type=click.FloatRange(min=1)
    )
    faults: bool = flag(
        "With --start, instead of the cases, run stock clients while nodes are killed, stopped and paused, and check for"
        " lost, duplicated and reordered records. --only then selects workloads."
    )
    minutes: float | None = option(
        "MINUTES", "With --faults, how long to inject faults. [3]", type=click.FloatRange(min=0)
    )
    seed: int | None = option("N", "With --faults, the seed that selects the faults. [random]", minimum=0)
    recovery_timeout: float | None = option(
        "SECONDS",
        "With --faults, how long the cluster may take to start or to recover. [120]",
        type=click.FloatRange(min=1, max=3600),
    )
    history: str | None = option(
        "FILE",
        "With --faults, where to save the history. [faults-SEED.jsonl]",
        type=click.Path(dir_okay=False, writable=True),
    )
    check_history: str | None = option(
        "FILE", "Check a history that --faults saved, without a broker.", type=existing_file
    )


FAULT_OPTIONS = {"minutes", "seed", "recovery_timeout", "history"}


def check_mode(plan: SuitePlan) -> None:
    """Reject the options that the cases, --faults or --check-history would ignore."""
    defaults = vars(SuitePlan())
    given = {name for name, value in vars(plan).items() if value != defaults[name]}
    if plan.check_history:
        unused, reason = given - {"check_history", "reports"}, "cannot be combined with --check-history"
    elif plan.faults and plan.start is None:
        raise click.UsageError("--faults needs --start COMMAND, because it kills and restarts the nodes")
    elif plan.faults:
        unused = given - FAULT_OPTIONS - {"faults", "start", "nodes", "only", "reports"}
        reason = "cannot be combined with --faults"
    else:
        unused, reason = given & FAULT_OPTIONS, "needs --faults"
    context = click.get_current_context()
    for parameter in context.command.params:
        if parameter.name in unused:
            name = parameter.opts[0] if isinstance(parameter, click.Option) else "an address or case"
            raise click.UsageError(f"{name} {reason}")


def check_start_syntax(command: str) -> None:
    """Reject a --start command that is empty or cannot be split into words."""
    try:
        words = split_command(command)
    except ValueError as error:
        raise CommandError(f"--start {command}: {error}", USAGE_ERROR) from None
    if not words:
        raise CommandError("--start: give the command that starts the broker", USAGE_ERROR)
