"""`pykbroker conformance`: run the conformance suite (compat-tests/) against any broker.

The wheel contains the suite as a separate package (hatch_build.py). Its cases are pytest tests, which suite_run.py runs.
"""

from __future__ import annotations

from importlib.util import find_spec

import click

from pykbroker.base.installation.install_commands import extra_install_command
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import options
from pykbroker.cli.conformance_suite.suite_plan import SuitePlan, check_mode, check_start_syntax
from pykbroker.errors import ExitCode
from pykbroker.tools.client.errors import CommandError

REQUIRED_PACKAGES = "pytest", "pytest_timeout", "xdist", "jinja2"
"""The packages of the `conformance` extra."""


@command(
    "pykbroker conformance localhost:9092",
    "pykbroker conformance localhost:9092 --only groups,records --output report.html",
    "pykbroker conformance localhost:9092 -k 'commit and not share' --quick",
    "pykbroker conformance localhost:9092 'groups/test_offset_commit.py::test_any_offset'",
    "pykbroker conformance --start './broker --port {port} --data {data}' --only restarts",
    "pykbroker conformance --start './broker --port {port} --data {data}' --faults --minutes 5",
)
def conformance(plan: SuitePlan = options(SuitePlan)) -> int:
    """Test whether a broker behaves like Apache Kafka.

    The suite creates its own topics and groups, changes no others, and deletes its own at the end. It also sends
    malformed requests, so do not run it against a production broker.
    """
    if None in map(find_spec, REQUIRED_PACKAGES):
        raise CommandError(
            f"the suite needs more packages: {extra_install_command('conformance')}", ExitCode.UNAVAILABLE
        )
    if find_spec("pykbroker_conformance") is None:
        raise CommandError(
            "this installation has no conformance suite; install pykbroker's wheel or a checkout with pip",
            ExitCode.UNAVAILABLE,
        )
    check_mode(plan)
    if plan.start is not None:
        check_start_syntax(plan.start)
    if plan.faults or plan.check_history:
        from pykbroker.cli.conformance_suite import fault_run  # noqa: PLC0415

        return fault_run.run(plan)
    from pykbroker.cli.conformance_suite import suite_run  # noqa: PLC0415

    if plan.start is not None:  # With --start, the first argument is a case.
        plan.address, plan.cases = None, ((plan.address, *plan.cases) if plan.address else plan.cases)
    elif plan.address is None:
        raise click.UsageError("give the broker's HOST:PORT, or --start COMMAND")
    elif plan.nodes is not None:
        raise click.UsageError(
            "--nodes needs --start COMMAND; at HOST:PORT, the suite finds all brokers itself"
        )
    return suite_run.run(plan)
