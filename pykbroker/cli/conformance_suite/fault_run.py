"""`pykbroker conformance --faults` and `--check-history`: run the workloads under faults, and report the anomalies."""

from __future__ import annotations

import secrets
from pathlib import Path

import click

from pykbroker.base.text.words import parse_list
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.conformance_suite.suite_plan import USAGE_ERROR, SuitePlan
from pykbroker.tools.client.errors import CommandError

DEFAULT_MINUTES = 3.0
DEFAULT_TIMEOUT_S = 120.0  # Generous, because a slow machine is no anomaly.


def run(plan: SuitePlan) -> int:
    """Return the exit code, which is 0 if the history is complete and has no anomaly."""
    from pykbroker_conformance.faults.history import InvalidHistory  # noqa: PLC0415
    from pykbroker_conformance.faults.report import WRITERS, check_history, text_lines  # noqa: PLC0415

    for path in filter(None, plan.reports.values()):
        if not Path(path).parent.is_dir():
            raise CommandError(f"--output {path}: the directory does not exist", USAGE_ERROR)
    history = Path(plan.check_history) if plan.check_history else record_history(plan)
    try:
        report = check_history(history)
    except InvalidHistory as error:
        raise CommandError(str(error), USAGE_ERROR) from None
    for kind, path in plan.reports.items():
        if path:
            Path(path).write_text(WRITERS[kind](report), encoding="utf-8")
        else:
            click.echo(WRITERS[kind](report), nl=False)
    if all(plan.reports.values()):
        saved = (
            []
            if plan.check_history
            else [f"The history is in {history}, and the nodes' output in {history}.log."]
        )
        print_lines("\n".join([*text_lines(report), *saved]))
    return 0 if report.has_passed else 1


def record_history(plan: SuitePlan) -> Path:
    from pykbroker_conformance.faults.run import Plan, SetupFailed, run_faults  # noqa: PLC0415
    from pykbroker_conformance.faults.workloads import WORKLOADS  # noqa: PLC0415

    assert plan.start is not None
    workloads = parse_list(plan.only or "", ", ")
    for name in workloads:
        if name not in WORKLOADS:
            raise CommandError(f"--only {name}: the workloads are {', '.join(WORKLOADS)}", USAGE_ERROR)
    seed = secrets.randbelow(1_000_000) if plan.seed is None else plan.seed
    history = Path(plan.history or f"faults-{seed}.jsonl")
    if not history.parent.is_dir():
        raise CommandError(f"--history {history}: the directory does not exist", USAGE_ERROR)
    minutes = DEFAULT_MINUTES if plan.minutes is None else plan.minutes
    timeout_s = plan.recovery_timeout or DEFAULT_TIMEOUT_S
    with Progress(in_logs=True) as progress:
        try:
            run_faults(
                Plan(plan.start, plan.nodes or 1, minutes, seed, timeout_s, history, workloads),
                lambda step: progress.begin(f"Seed {seed}: {step}"),
            )
        except SetupFailed as error:
            lines = str(error).strip().splitlines()  # A node's log may follow the first line.
            cause = " ".join(dict.fromkeys([lines[0], lines[-1]]))
            raise CommandError(f"--start {plan.start}: {cause}", USAGE_ERROR) from None
    return history
