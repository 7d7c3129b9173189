"""`pykbroker fault` as Click sees it. What it needs is imported when it runs."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from pykbroker.cli.command_tree import command_group
from pykbroker.cli.options import Options, argument, option, options

if TYPE_CHECKING:
    from pykbroker.testing.asking import Place


class Control(Options):
    control: str = option(
        "[HOST:]PORT", "Where that broker takes faults.", usual="9090", envvar="PYKBROKER_CONTROL_URL"
    )
    broker: str | None = option("NAME", "One that was asked for there by POST /brokers (docs/faults.md).")

    @property
    def place(self) -> Place:
        from pykbroker.testing.asking import Place, address

        return Place(address(self.control), self.broker)


@command_group("pykbroker fault add disk_full", "pykbroker fault clear", "pykbroker fault list", usual="list")
def fault() -> None:
    """Faults of what `pykbroker dev --control PORT` runs."""


@fault.command("pykbroker fault add fail error=NOT_LEADER_OR_FOLLOWER api=Produce topic=orders nth=3")
def add(
    kind: str = argument(),
    details: tuple[str, ...] = argument("[NAME=VALUE]..."),
    control: Control = options(Control),
) -> int:
    """Have something go wrong.

    docs/faults.md lists the kinds, and what they take.
    """
    from pykbroker.testing.asking import ask, by_names

    try:
        given = by_names(details)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    return ask(control.place, "POST", "/faults", given | {"kind": kind})


@fault.command("pykbroker fault list", "pykbroker fault list --control 9190", name="list")
def list_(control: Control = options(Control)) -> int:
    """Those in force, and how many requests have met them."""
    from pykbroker.testing.asking import ask

    return ask(
        control.place, "GET", "/faults", if_none="There are no faults. `pykbroker fault add KIND` adds one."
    )


@fault.command("pykbroker fault clear", "pykbroker fault clear 7")
def clear(number: str | None = argument("[ID]"), control: Control = options(Control)) -> int:
    """Remove one, or all."""
    from pykbroker.testing.asking import ask

    return ask(control.place, "DELETE", "/faults" if number is None else f"/faults/{number}")
