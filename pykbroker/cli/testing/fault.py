"""`pykbroker fault`: the command-line options."""

from __future__ import annotations

import click

from pykbroker.cli.common.command_tree import command_group
from pykbroker.cli.common.options import Options, argument, option, options
from pykbroker.testing.control_port.control_client import (
    ControlTarget,
    address,
    call_control_port,
    parse_pairs,
)


class Control(Options):
    control: str = option(
        "[HOST:]PORT",
        "Address of the broker's control port.",
        shown_default="9090",
        envvar="PYKBROKER_CONTROL_URL",
    )
    broker: str | None = option(
        "NAME", "A broker of that control port, or its container (`pykbroker manual faults`)."
    )

    @property
    def target(self) -> ControlTarget:
        return ControlTarget(address(self.control), self.broker)


@command_group(
    "pykbroker fault add disk_full", "pykbroker fault clear", "pykbroker fault list", default_command="list"
)
def fault() -> None:
    """Inject faults into `pykbroker dev --control`."""


@fault.command("pykbroker fault add fail error=NOT_LEADER_OR_FOLLOWER api=Produce topic=orders nth=3")
def add(
    kind: str = argument(),
    details: tuple[str, ...] = argument("[NAME=VALUE]..."),
    control: Control = options(Control),
) -> int:
    """Inject a fault.

    `pykbroker manual faults` lists the kinds of faults. NAME=VALUE gives a fault's arguments and selects its requests.
    """
    try:
        given = parse_pairs(details)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    return call_control_port(control.target, "POST", "/faults", given | {"kind": kind})


@fault.command("pykbroker fault list", "pykbroker fault list --control 9190", name="list")
def list_(control: Control = options(Control)) -> int:
    """List active faults and their hit counts."""
    return call_control_port(
        control.target, "GET", "/faults", if_none="There are no faults. `pykbroker fault add KIND` adds one."
    )


@fault.command("pykbroker fault clear", "pykbroker fault clear 7")
def clear(number: str | None = argument("[ID]"), control: Control = options(Control)) -> int:
    """Remove one fault, or all faults."""
    return call_control_port(control.target, "DELETE", "/faults" if number is None else f"/faults/{number}")
