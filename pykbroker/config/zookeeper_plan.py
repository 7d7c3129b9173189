"""Decide how `pykbroker zookeeper` runs. Options override zoo.cfg, which overrides environment variables."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import NamedTuple

from pykbroker.base.text.addresses import bracket_host, split_address
from pykbroker.config import zoo_cfg, zookeeper_variables
from pykbroker.config.image_variables import is_running_in_container
from pykbroker.config.zoo_cfg import WILDCARD_HOSTS, ZooCfg
from pykbroker.errors import ConfigError
from zk.sessions import session_timeout_range

DEFAULT_DATA_DIR = "./pykbroker-data/zk"
DEFAULT_TICK_MS = 2000


class ZooKeeperOptions(NamedTuple):
    """The command-line options that override the configuration; None for an option that was not given."""

    listen: str | None = None
    data_dir: str | None = None
    tick_ms: int | None = None
    max_connections_per_ip: int | None = None


class ZooKeeperPlan(NamedTuple):
    """The effective configuration.

    Attributes:
        config: The properties, with --max-connections-per-ip applied.
        listen_source: What an error message calls `listen`.
        log_dir: None if the transaction log is in `data_dir`.
        server_id: This server's ID in its ensemble; None for a standalone server.
    """

    config: ZooCfg
    listen: str
    listen_source: str
    data_dir: str
    log_dir: str | None
    tick_ms: int
    server_id: int | None
    warnings: tuple[str, ...]


def plan_zookeeper(file: str | None, environ: Mapping[str, str], options: ZooKeeperOptions) -> ZooKeeperPlan:
    """Combine the three sources of configuration. Raise StartError."""
    in_container = is_running_in_container(environ)
    if file is None and in_container:
        file = next(filter(os.path.isfile, zookeeper_variables.MOUNTED_FILES), None)
    from_environ = zookeeper_variables.environment_properties(environ)
    from_file = {} if file is None else zoo_cfg.read_properties(file, "--config")
    config = zoo_cfg.parse_zoo_cfg(zoo_cfg.merge_properties(from_environ, from_file))
    warnings = [f"Ignoring unsupported settings: {', '.join(config.ignored)}"] if config.ignored else []
    replaces_image = in_container and zookeeper_variables.configures_server(environ)

    data_dir = options.data_dir or config.data_dir
    if data_dir is None and in_container and not os.path.isdir(DEFAULT_DATA_DIR):
        data_dir = zookeeper_variables.volume_data_dir(replaces_image)
    data_dir = (data_dir or DEFAULT_DATA_DIR).rstrip("/") or "/"
    log_dir = _log_dir(config, data_dir, in_container)
    server_id = zoo_cfg.read_server_id(config, data_dir) if config.is_ensemble else None

    host, port = zoo_cfg.client_address(config, server_id)
    if options.listen is None:
        # ZooKeeper's default is all addresses. A variable that happens to be set in a shell must not have that effect.
        is_port_in_file = port is not None and any(
            name in ("clientPort", "dynamicConfigFile") or name.startswith("server.") for name in from_file
        )
        host = host or ("0.0.0.0" if is_port_in_file or replaces_image else "localhost")
        listen = f"{bracket_host(host)}:{zoo_cfg.DEFAULT_CLIENT_PORT if port is None else port}"
        if in_container and not replaces_image and (config.client_host, port) == (None, None):
            warnings.append(
                "Only programs in this container can connect; --listen 0.0.0.0:2181 accepts others"
            )
    else:
        listen = options.listen
        if host not in (None, *WILDCARD_HOSTS, (split_address(listen) or ("",))[0]):
            warnings.append(f"--listen {listen} overrides the configured client address {host}")

    if options.max_connections_per_ip is not None:
        config = config._replace(max_connections_per_ip=options.max_connections_per_ip)
    tick_ms = options.tick_ms or config.tick_ms or DEFAULT_TICK_MS
    shortest, longest = session_timeout_range(
        tick_ms, config.min_session_timeout_ms, config.max_session_timeout_ms
    )
    if shortest > longest:
        fix = f"less than minSessionTimeout ({shortest}); the defaults are 2 and 20 times tickTime"
        raise ConfigError("maxSessionTimeout", longest, fix)
    source = "--listen" if options.listen or (config.client_host, port) == (None, None) else "clientPort"
    return ZooKeeperPlan(config, listen, source, data_dir, log_dir, tick_ms, server_id, tuple(warnings))


def _log_dir(config: ZooCfg, data_dir: str, in_container: bool) -> str | None:
    if config.log_dir is None:
        volume = zookeeper_variables.volume_log_dir(data_dir) if in_container else None
        return volume and os.path.realpath(volume)
    log_dir = os.path.realpath(config.log_dir)
    # With dataLogDir=dataDir, the log follows --data-dir.
    is_separate = all(log_dir != os.path.realpath(each) for each in (data_dir, config.data_dir or data_dir))
    return log_dir if is_separate else None
