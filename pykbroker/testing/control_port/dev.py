"""`pykbroker dev`: an in-memory broker with fault injection, for tests in any language."""

from __future__ import annotations

import gc
import os
import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.processes.ready_notification import print_status, report_ready
from pykbroker.base.processes.service import drop_root
from pykbroker.base.processes.this_process import exit_code_queue, raise_open_files_limit
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.addresses import parse_host_port
from pykbroker.base.text.variables import read_env_file
from pykbroker.config.broker import BrokerConfig, base_setting
from pykbroker.config.data_directory import ignored_by_git, reject_cluster_directory
from pykbroker.config.image_variables import CONTAINER_DATA_DIR, CONTAINER_DEFAULT, ENTRY_POINT, KEEPS_DATA
from pykbroker.config.kraft_quorum import SERVERS, VOTERS, plan_quorum_role
from pykbroker.config.listeners import broker_listeners
from pykbroker.config.loading import load
from pykbroker.config.paths import DataPaths, from_data_dir
from pykbroker.errors import ConfigError
from pykbroker.testing.broker import HOST, Broker
from pykbroker.testing.control_port.console_access import ConsoleAccess, own_access
from pykbroker.testing.control_port.control import ControlPort
from pykbroker.testing.kerberos_option import kerberos_security, write_client_files
from pykbroker.testing.security import Security
from pykbroker.tools.client.record_files.record_form import RecordForm
from pykbroker.tools.registry.settings import reject_security_variables

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.control_port.broker_pool import BrokerPool
    from pykbroker.testing.data.startup_data import StartupData

    OpenConsole = Callable[[Broker, BrokerPool | None, ConsoleAccess], str]

logger = get_logger(__name__)

DEFAULT_PORT = 9092
DEFAULT_REGISTRY_PORT = 8081


class DevBroker(Broker):
    _has_loaded_settings = True

    def __init__(
        self,
        settings: Mapping[str, str],
        has_default_host: bool,
        paths: DataPaths | None = None,
        **options: Any,
    ) -> None:
        self._has_default_host = has_default_host
        self._disk_paths = paths
        self._is_loading_records = True
        super().__init__(settings, **options)

    def _prepare(self, server: Server) -> None:
        super()._prepare(server)
        server.is_loading_records = self._is_loading_records

    def report_loaded(self) -> None:
        """Let the metrics port report that the broker is ready, also after a restart."""
        self._is_loading_records = False
        self._server.is_loading_records = False


class DevPlan(NamedTuple):
    """The options of `pykbroker dev`.

    Attributes:
        port: The port of the first listener; 0 picks a free one. None leaves it to `listeners`, or else is 9092.
        control: [HOST:]PORT of the control port, or None for none.
        data_dir: None keeps the data in memory.
        schema_registry: [HOST:]PORT of the registry. With None, it starts when the control port is asked for it.
        config: The path of a server.properties.
        env_files: Files of further environment variables.
        kerberos: The comma-separated users of a private Kerberos realm, or None for no realm.
        records: The values of --records.
    """

    port: int | None
    control: str | None
    sets: Sequence[str] = ()
    data_dir: str | None = None
    ready_fd: int | None = None
    schema_registry: str | None = None
    config: str | None = None
    env_files: Sequence[str] = ()
    kerberos: str | None = None
    records: Sequence[str] = ()
    record_form: RecordForm = RecordForm()


def read_environment(env_files: Sequence[str], ignored: Collection[str] = ()) -> dict[str, str]:
    """Return this process's environment without `ignored`, overridden by the files.

    Raises:
        StartError: A file is unreadable or invalid.
    """
    environ = {name: value for name, value in os.environ.items() if name not in ignored}
    for path in env_files:
        environ |= read_env_file(path, "--env-file", environ)
    return environ


def load_settings(
    file: str | None,
    environ: Mapping[str, str],
    sets: Sequence[str],
    *,
    container_defaults: bool = True,
    warns_of_log_dirs: bool = False,
) -> dict[str, str]:
    """Load and check the settings as `serve` does, and drop unknown ones and the log directories.

    Args:
        container_defaults: In a container, keep the listener at port 9092 that KAFKA_* variables imply.
        warns_of_log_dirs: Warn if the settings name a log directory, because the data stays in memory.

    Raises:
        StartError: A setting is invalid.
    """
    config, _, notes, origins = load(file, environ, sets)
    notes.log(logger)
    _reject_multi_node_quorum(config)
    for name in ("log.dirs", "log.dir"):
        if warns_of_log_dirs and name in config.given:
            logger.warning(
                "Ignoring %s=%s (from %s): `pykbroker dev` keeps its data in memory; `pykbroker serve` stores it there",
                name,
                config.given[name],
                origins[name],
            )
    known = {name for name in config.given if base_setting(name) is not None} - {"log.dirs", "log.dir"}
    if not container_defaults and origins.get("listeners") == CONTAINER_DEFAULT:
        known.remove("listeners")
    return {name: value for name, value in config.given.items() if name in known}


def settings_of(plan: DevPlan) -> dict[str, str]:
    """Return the broker's settings.

    Raises:
        StartError: A setting is invalid or unsupported.
    """
    chooses_listener = plan.port is not None or plan.kerberos is not None
    environ = read_environment(plan.env_files, [ENTRY_POINT] if chooses_listener else ())
    is_in_memory = plan.data_dir is None and KEEPS_DATA not in environ
    settings = load_settings(plan.config, environ, plan.sets, warns_of_log_dirs=is_in_memory)
    if plan.schema_registry is not None:
        reject_security_variables(environ, "pykbroker dev")
        _require_plaintext_for_registry(settings)
    if plan.port is not None and "listeners" in settings:
        settings["listeners"] = _listeners_with_port(settings, plan.port)
    return settings


def data_paths(plan: DevPlan) -> DataPaths | None:
    """Return where the data is stored, or None for memory. A container keeps it on disk, as with Kafka's images.

    Raises:
        StartError: A setting is invalid.
    """
    if plan.data_dir is not None:
        return from_data_dir(plan.data_dir)
    if KEEPS_DATA not in os.environ:
        return None

    # The layout is that of `serve`, which the entry point runs on the same volume if no option needs `dev`.
    config, paths, _, _ = load(plan.config, read_environment(plan.env_files), plan.sets)
    if config.given.keys() & {"log.dirs", "log.dir"}:
        return paths
    with suppress(OSError):
        os.makedirs(CONTAINER_DATA_DIR, exist_ok=True)
    if os.access(CONTAINER_DATA_DIR, os.W_OK):
        return from_data_dir(CONTAINER_DATA_DIR)
    logger.warning(
        "Keeping the data in memory, because %s is not writable; mount a volume at /var/lib/kafka/data to keep it",
        CONTAINER_DATA_DIR,
    )
    return None


def _require_plaintext_for_registry(settings: dict[str, str]) -> None:
    first = broker_listeners(BrokerConfig(settings))[0]
    if first.protocol != "PLAINTEXT":
        fix = "--schema-registry needs the first listener to be PLAINTEXT; reorder them, or use `pykbroker serve`"
        raise ConfigError("listeners", settings["listeners"], fix)


def _listeners_with_port(settings: dict[str, str], port: int) -> str:
    """Return `listeners` with the first one at a port on loopback. All keep their names, and so their security."""
    first, *others = broker_listeners(BrokerConfig(settings))
    first = first._replace(host=HOST, port=port)
    return ",".join(str(listener) for listener in [first, *others])


def _reject_multi_node_quorum(config: BrokerConfig) -> None:
    """Reject a quorum whose nodes would each report that they are ready, as clusters of their own.

    Raises:
        ConfigError: The settings name a quorum of several nodes.
    """
    role = plan_quorum_role(config)
    if role is None:
        return
    has_only_bootstrap_servers = not config.listing(VOTERS) and bool(config.listing(SERVERS))
    name = SERVERS if has_only_bootstrap_servers else VOTERS
    has_other_nodes = "zookeeper.connect" in role.settings or len(config.listing(name)) > 1
    if has_other_nodes:
        fix = "this command cannot join other nodes; `pykbroker serve` makes one cluster of these nodes"
        raise ConfigError(name, config.value(name), fix)


def interactive_defaults(plan: DevPlan, settings: dict[str, str]) -> dict[str, str]:
    """Return the defaults for a developer who restarts an application. A broker for tests must behave like Kafka."""
    config = BrokerConfig(settings)
    is_for_tests = plan.control is not None or config.release is not None or config.boolean("pykbroker.races")
    is_container_image = ENTRY_POINT in os.environ
    if is_for_tests or is_container_image:
        return {}
    return {"pykbroker.group.expire.disconnected.members": "true"}


def _start_broker(
    plan: DevPlan, settings: dict[str, str], security: Security, paths: DataPaths | None
) -> DevBroker:
    users = None
    if security.uses_kerberos:
        users = security.users
        # The realm replaces any other krb5.conf.
        settings = settings | security.settings()
    return DevBroker(
        interactive_defaults(plan, settings) | settings,
        has_default_host=plan.port is not None,
        port=DEFAULT_PORT if plan.port is None else plan.port,
        paths=paths,
        sasl=security.sasl,
        users=users,
    )


def _console_access(broker: Broker, security: Security) -> ConsoleAccess | None:
    def registry_url() -> str | None:
        return broker.schema_registry_url if broker.has_schema_registry else None

    if security.uses_kerberos or broker.listeners[0].protocol == "PLAINTEXT":
        return ConsoleAccess(broker.bootstrap_servers, lambda: broker.client_settings("java"), registry_url)
    return own_access(broker, registry_url)


def read_records_option(values: Sequence[str], form: RecordForm) -> StartupData | None:
    """Read the files of --records, if there are any. Raise StartError."""
    if not values:
        return None
    from pykbroker.testing.data.startup_data import StartupData  # noqa: PLC0415

    return StartupData(values, SystemClock().now_ms(), form)


def run(plan: DevPlan, open_console: OpenConsole) -> int:
    """Serve until SIGTERM, Ctrl-C or SIGHUP, and return the exit code.

    Args:
        open_console: Starts the web console for the broker and for those started at the control port, and returns its URL.

    Raises:
        StartError: The broker cannot start.
    """
    raise_open_files_limit()
    data = read_records_option(plan.records, plan.record_form)
    if data is not None and data.has_schemas and plan.schema_registry is None:
        plan = plan._replace(schema_registry=str(0 if plan.port == 0 else DEFAULT_REGISTRY_PORT))
    settings = settings_of(plan)
    paths = data_paths(plan)
    if paths is None:
        drop_root()
    else:
        drop_root([*paths.log_dirs, paths.store_dir], paths.parents)
    with exit_code_queue() as exit_codes, ExitStack() as stack:
        if paths is not None and plan.data_dir is not None:
            (data_dir,) = paths.parents
            if "zookeeper.connect" not in settings:
                reject_cluster_directory(DiskFiles(), data_dir)
            stack.enter_context(ignored_by_git(DiskFiles(), data_dir))
        security = Security() if plan.kerberos is None else kerberos_security(plan.kerberos, settings)
        broker = _start_broker(plan, settings, security, paths)
        stack.callback(broker.stop)  # The end of a `with` block would warn about unused faults.
        pool = None
        endpoints = ""
        if plan.schema_registry is not None:
            host, port = parse_host_port(plan.schema_registry, host=LOCALHOST)
            broker.open_schema_registry(port, host or LOCALHOST)
            endpoints = f"; schema registry at {broker.schema_registry_url}"
        if data is not None:
            data.load(
                broker, broker._registry_client() if broker.has_schema_registry else None, paths is not None
            )
        broker.report_loaded()
        if plan.control is not None:
            host, port = parse_host_port(plan.control, host=LOCALHOST)
            control = stack.enter_context(ControlPort(broker, port, host))
            pool = control.pool
            endpoints += f"; faults, requests and time at {control.url}"
        if security.uses_kerberos:
            _, script = write_client_files(security, broker.bootstrap_servers)
            endpoints += f"; Kerberos variables in {script}"
        location = plan.data_dir or (",".join(paths.log_dirs) if paths else "memory")
        # Programs parse this line, so its existing parts must not change.
        line = f"pykbroker is ready on {broker.bootstrap_servers}; data in {location}"
        if [each.name for each in broker.listeners] != ["PLAINTEXT"]:
            line += f"; listeners {', '.join(map(str, broker.listeners))}"
        if (access := _console_access(broker, security)) is not None:
            line += f"; console in the browser at {open_console(broker, pool, access)}"
        line += endpoints
        gc.freeze()
        gc.enable()
        print_status(line)
        report_ready(plan.ready_fd, broker.bootstrap_servers)

        def exit_when_broker_ends() -> None:
            broker.wait()
            exit_codes.put(1)

        threading.Thread(target=exit_when_broker_ends, daemon=True).start()
        return exit_codes.get()
