"""`pykbroker cluster`: several brokers on this machine."""

from __future__ import annotations

import click

from pykbroker.base import program_log
from pykbroker.base.program_log import LEVELS
from pykbroker.cli.cluster.member import ClusterPlan
from pykbroker.cli.cluster.supervisor import run
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.server_options import EMULATE, RACES, SERVE_HELP, with_emulation

DEFAULT_LISTEN = "127.0.0.1:9092"


@command("pykbroker cluster", "pykbroker cluster 5 --kill-one")
def cluster(
    brokers: int = argument(minimum=1, maximum=99, default=3),
    listen: str | None = option(
        "HOST:PORT",
        "Address of the first broker, or SSL://HOST:PORT for TLS. The others use the next ports; port 0 picks free ones."
        f" [{DEFAULT_LISTEN}]",
    ),
    data_dir: str = option(
        "DIR",
        "Broker N stores its data in DIR/N, and the metadata is in DIR/zk.",
        shown_default="./pykbroker-cluster",
    ),
    sets: tuple[str, ...] = option(
        "--set NAME=VALUE", "Set a Kafka setting on every broker; may be repeated."
    ),
    emulate: str | None = EMULATE,
    races: bool = RACES,
    metrics: str | None = option(
        "[HOST:]PORT",
        "Serve /metrics, /ready and /live on consecutive ports, one for each broker; without a value, from 9308. [off]",
        bare_value="9308",
    ),
    schema_registry: str | None = option("[HOST:]PORT", SERVE_HELP["schema_registry"], bare_value="8081"),
    kill_one: bool = flag(
        "Test failover: Enter kills the controller with SIGKILL, and a broker ID followed by Enter kills that broker."
    ),
    ready_fd: int | None = option(
        "N",
        "When all brokers are ready, write their comma-separated addresses and a newline to this file descriptor.",
        minimum=0,
    ),
    log_level: str = option(
        "LEVEL", SERVE_HELP["log_level"].partition(" [")[0], shown_default="warning", choices=LEVELS
    ),
) -> int:
    """Run a cluster of several brokers on this machine.

    BROKERS is their number, 3 by default. Each broker is a separate process, and Ctrl-C stops them all.
    """
    program_log.configure(log_level)
    sets = with_emulation(sets, emulate, races)
    plan = ClusterPlan(
        brokers,
        DEFAULT_LISTEN if listen is None else listen,
        data_dir,
        sets,
        log_level,
        kill_one,
        ready_fd,
        metrics,
        schema_registry,
        has_default_host=listen is None,
    )
    return run(plan, main=click.get_current_context().obj)
