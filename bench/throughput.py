"""Throughput as one franz-go client sees it, with idempotence, acks=all and one partition."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

from clients import TIMEOUT_S, Figures, fresh_topic
from fairness import warm_page_cache
from peers import Target
from procfs import CpuMeter

from pykbroker_conformance.harness.fetched import build_go_program


def franz_go_command(action: str, **flags: object) -> list[str]:
    """Build the program in franz_go/ if necessary, and return a command that runs it."""
    program = build_go_program(Path(__file__).with_name("franz_go"))
    return [str(program), *(f"-{name}={value}" for name, value in flags.items()), action]


def throughput(
    target: Target, name: str, count: int, size: int, wait_until_idle: Callable[[], None]
) -> dict[str, Figures]:
    """Fill a fresh topic and read it. Return the figures as "produce NAME" and "consume NAME"."""
    figures = {}
    with fresh_topic(target) as topic:
        for action in ("produce", "consume"):
            command = franz_go_command(
                action, brokers=target.bootstrap, topic=topic, records=count, size=size
            )
            wait_until_idle()
            if action == "produce":
                warm_page_cache(count, size)
            meter = CpuMeter(*target.pids)
            output = subprocess.check_output(command, timeout=TIMEOUT_S)
            figures[f"{action} {name}"] = {"rate": json.loads(output)["rate"], "cpu_us": meter.us_per(count)}
    return figures
