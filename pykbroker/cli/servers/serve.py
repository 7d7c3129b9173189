"""`pykbroker serve`: load the settings, and run a broker or a dedicated controller."""

from __future__ import annotations

import gc
import os
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

from pykbroker.assembly import process
from pykbroker.base import program_log
from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.processes import service
from pykbroker.base.program_log import get_logger
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import options
from pykbroker.cli.common.server_options import ServeOptions, with_emulation
from pykbroker.config import loading
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.data_directory import ignored_by_git, reject_cluster_directory
from pykbroker.config.image_variables import is_running_in_container
from pykbroker.config.listeners import advertised_listeners, broker_listeners
from pykbroker.config.paths import DEFAULT_DATA_DIR, layout_of

QUORUM_SETTINGS = "process.roles", "controller.quorum.voters", "controller.quorum.bootstrap.servers"


@command("pykbroker serve", "pykbroker serve --config server.properties --metrics")
def serve(given: ServeOptions = options(ServeOptions)) -> int:
    """Run a broker."""
    return run_serve(given)


def run_serve(options: ServeOptions) -> int:
    """Run the node until it is stopped, and return the exit code."""
    gc.disable()  # until the broker is ready: startup creates many objects and no garbage
    program_log.configure(options.log_level)
    service.ignore_hangup_without_terminal()
    overrides = loading.NamedOptions(
        options.listen, options.data_dir, options.broker_id, options.zookeeper, options.metrics
    )
    sets = with_emulation(options.set, options.emulate, options.races)
    load = partial(loading.load, options.config, dict(os.environ), sets, overrides)
    settings = load()
    settings.notes.log(program_log.get_logger("pykbroker.settings"))
    log_loopback_hint(settings.config.is_set("listeners"))
    service.drop_root([*settings.paths.log_dirs, settings.paths.store_dir], settings.paths.parents)
    with loading.report_origin(settings.origins), ExitStack() as stack:
        if settings.paths == layout_of(options.data_dir or DEFAULT_DATA_DIR):
            data_dir = os.path.dirname(settings.paths.store_dir)
            if is_standalone(settings.config, options):
                reject_cluster_directory(DiskFiles(), data_dir)
            stack.enter_context(ignored_by_git(DiskFiles(), data_dir))
        return run_node(settings, options, load)


def is_standalone(config: BrokerConfig, options: ServeOptions) -> bool:
    """Return whether the node shares its metadata with no other node."""
    is_member = any(map(config.is_set, ("zookeeper.connect", *QUORUM_SETTINGS)))
    return not is_member and options.zookeeper_listen is None


def run_node(
    settings: loading.LoadedSettings, options: ServeOptions, load: Callable[[], loading.LoadedSettings]
) -> int:
    config = settings.config
    paths = settings.paths
    zookeeper_listen, quorum = options.zookeeper_listen, None
    if zookeeper_listen is not None or any(map(config.is_set, QUORUM_SETTINGS)):
        from pykbroker.assembly.quorum_plan import plan_metadata_ports, with_rereading  # noqa: PLC0415

        quorum, zookeeper_listen = plan_metadata_ports(config, paths, zookeeper_listen)
        if quorum is not None and quorum.is_ensemble_member:
            quorum = with_rereading(quorum, options.config, settings.origins, load)
    if quorum is not None:
        config = type(config)({**config.given, **quorum.settings})
        if not quorum.is_broker:
            from pykbroker.assembly.controller import run_controller, warn_about_broker_options  # noqa: PLC0415

            warn_about_broker_options(options.schema_registry)
            return run_controller(config, quorum, paths, options.ready_fd)

    def run(start_registry: Callable[[], None]) -> int:
        def on_ready() -> None:
            log_advertising_hint(config)  # A startup that fails prints only its error.
            start_registry()

        return process.run(config, paths, options.ready_fd, zookeeper_listen, quorum, on_ready)

    if options.schema_registry is None:
        return run(lambda: None)
    from pykbroker.tools.registry.registry_process import registry_process  # noqa: PLC0415

    with registry_process(config, options.schema_registry, options.log_level) as start_registry:
        return run(start_registry)


def log_loopback_hint(has_listeners: bool) -> None:
    """Log a hint if the broker runs in a container with the default listener, which the host cannot reach."""
    if not has_listeners and is_running_in_container(os.environ):
        text = "Only programs in this container can reach the broker; use --listen 0.0.0.0:9092 to accept other clients"
        get_logger("pykbroker.settings").info(text)


def log_advertising_hint(config: BrokerConfig) -> None:
    """Log which address clients get if the broker binds all interfaces, and advertises no address."""
    if advertised_listeners(config) is None and any(
        each.host in ("", "0.0.0.0", "::") for each in broker_listeners(config)
    ):
        get_logger("pykbroker.settings").info(
            "advertised.listeners is not set, so this broker gives each client the local address of its connection."
            " Set it if clients connect through a published port, a proxy or a load balancer"
        )
