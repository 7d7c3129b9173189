"""`pykbroker serve`: its options, read without Click, and what it does.

Click is the command line, but importing it costs 10 to 20 ms, a tenth of the time in which a broker is to give its first
answer. So well-formed arguments are read here by thirty lines, from the same declarations that Click's command is made of;
anything else (help, a mistake) is left to Click. See docs/decisions/0004-settings.md.
"""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from pykbroker.cli.options import Options, declarations, option
from pykbroker.errors import StartError

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.paths import DataPaths

INTERRUPTED = 130
QUORUM_SETTINGS = "process.roles", "controller.quorum.voters", "controller.quorum.bootstrap.servers"
READY_FD = option("N", "When ready, write HOST:PORT and a newline to this file descriptor.", least=0)
EMULATE = option("VERSION", "Behave like this Apache Kafka release, such as 3.9 (docs/emulation.md).")


class ServeOptions(Options):
    """What `serve` was given; None where an option was left out."""

    listen: str | None = option(
        "HOST:PORT", "Address to listen on, for TLS SSL://HOST:PORT; port 0 picks one. [127.0.0.1:9092]"
    )
    data_dir: str | None = option(
        "DIR", "Where all data lies: logs in DIR/log, the store in DIR/zk. [./pykbroker-data]"
    )
    broker_id: str | None = option("N", "Number of this broker. [0]")
    config: str | None = option("FILE", "A server.properties, as Kafka takes it.")
    set: tuple[str, ...] = option("NAME=VALUE", "One setting; may be given several times.")
    emulate: str | None = EMULATE
    zookeeper: str | None = option(
        "HOST:PORT[,...]", "Join the cluster whose znodes are there (zookeeper.connect)."
    )
    zookeeper_listen: str | None = option(
        "HOST:PORT", "Serve the broker's znodes to clients of ZooKeeper, too."
    )
    metrics: str | None = option(
        "[HOST:]PORT",
        "Serve /metrics, /ready and /live there; without a host, to this machine alone. [9308]",
        alone="9308",
    )
    schema_registry: str | None = option(
        "[HOST:]PORT",
        "Run a schema registry there, too (docs/registry.md); without a host, for this machine alone. [8081]",
        alone="8081",
    )
    ready_fd: int | None = READY_FD
    log_level: str = option(
        "LEVEL",
        "debug, info, warning or error. [info]",
        default="info",
        among=("debug", "info", "warning", "error"),
    )


def with_emulation(sets: Sequence[str], version: str | None) -> tuple[str, ...]:
    """Return the arguments of --set, followed by the setting that --emulate stands for."""
    return (*sets,) if version is None else (*sets, f"pykbroker.emulate={version}")


def read_serve(arguments: Sequence[str]) -> ServeOptions | None:
    """Well-formed arguments of `serve`; None for all that Click is to answer."""
    known = {
        f"--{name.replace('_', '-')}": (name, kind, declared.more)
        for name, kind, declared in declarations(ServeOptions)
    }
    given: dict[str, Any] = {}
    rest = list(reversed(arguments))
    while rest:
        flag, equals, value = rest.pop().partition("=")
        if flag not in known:
            return None
        name, kind, more = known[flag]
        if "flag_value" in more and not equals and (not rest or rest[-1].startswith("-")):
            value = more["flag_value"]
        elif not equals:
            if not rest:
                return None
            value = rest.pop()
        if value not in more.get("among", (value,)):
            return None
        if "int" in kind:
            if not (value.isascii() and value.isdigit()):
                return None
            given[name] = int(value)
        else:
            given[name] = (*given.get(name, ()), value) if "tuple" in kind else value
    return ServeOptions(**given)


def serve(options: ServeOptions) -> int:
    """Runs the broker until it is told to stop. Returns the exit code."""
    gc.disable()  # until the broker is ready: a start makes many objects and no garbage
    from pykbroker import program_log

    program_log.configure(options.log_level)
    from pykbroker.config import loading

    named = loading.Options(
        options.listen, options.data_dir, options.broker_id, options.zookeeper, options.metrics
    )
    settings = loading.load(options.config, os.environ, with_emulation(options.set, options.emulate), named)
    settings.notes.log(program_log.get_logger("pykbroker.settings"))
    tell_of_loopback(settings.config.is_set("listeners"))
    with loading.told_from(settings.origins):
        return run_node(settings.config, settings.paths, options)


def run_node(config: BrokerConfig, paths: DataPaths, options: ServeOptions) -> int:
    zookeeper_listen, quorum = options.zookeeper_listen, None
    if zookeeper_listen is not None or any(map(config.is_set, QUORUM_SETTINGS)):
        from pykbroker.cli.quorum_plan import plan_metadata_ports

        quorum, zookeeper_listen = plan_metadata_ports(config, paths, zookeeper_listen)
    if quorum is not None:
        config = type(config)({**config.given, **quorum.settings})
        if not quorum.is_broker:
            from pykbroker.cli.controller import run_controller

            return run_controller(config, quorum, paths, options.ready_fd)

    from pykbroker import process  # after the settings, so that a wrong one is told before Trio is imported

    if options.schema_registry is None:
        return process.run(config, paths, options.ready_fd, zookeeper_listen, quorum)
    from pykbroker.cli.registry_process import registry_process

    with registry_process(config, options.schema_registry, options.log_level) as on_ready:
        return process.run(config, paths, options.ready_fd, zookeeper_listen, quorum, on_ready)


def tell_of_loopback(is_told_where: bool) -> None:
    """Without a word about listeners nobody outside of a container reaches the broker in it."""
    from pykbroker.config.image_variables import is_a_container
    from pykbroker.program_log import get_logger

    if not is_told_where and is_a_container(os.environ):
        text = "only programs in this container reach the broker; --listen 0.0.0.0:9092 opens it to others"
        get_logger("pykbroker.settings").info(text)


def exit_code_of(command: Callable[[], int]) -> int:
    """Runs a command, and tells in one line on stderr why it could not start."""
    try:
        return command()
    except* KeyboardInterrupt:  # both may come in the group of a nursery
        exit_code = INTERRUPTED
    except* StartError as group:
        from pykbroker.cli.terminal_text import on_one_line
        from pykbroker.program_log import tell

        error: BaseException = group
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        assert isinstance(error, StartError)
        tell(sys.stderr, f"pykbroker: {on_one_line(str(error))}")
        exit_code = error.exit_code
    return exit_code
