"""`pykbroker zookeeper`: a ZooKeeper-compatible server (zk/server.py) without a broker.

The port is bound before the directory is opened, so that a port in use stops startup before any file changes.
"""

from __future__ import annotations

import os
import ssl
import sys
from contextlib import ExitStack
from functools import partial

from pykbroker.assembly.process import run_loop
from pykbroker.assembly.store_process import SNAPSHOT_EVERY, run_until_stopped
from pykbroker.base import program_log
from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.world import real_world
from pykbroker.base.processes.ready_notification import (
    SWITCH_INTERVAL_S,
)
from pykbroker.base.processes.service import drop_root, ignore_hangup_without_terminal
from pykbroker.base.processes.this_process import raise_open_files_limit
from pykbroker.base.program_log import get_logger
from pykbroker.base.tls.resumption import check_resumed_sessions
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import option
from pykbroker.cli.common.server_options import READY_FD
from pykbroker.config.data_directory import ignored_by_git
from pykbroker.config.paths import DEFAULT_DATA_DIR, layout_of
from pykbroker.config.zookeeper_plan import ZooKeeperOptions, ZooKeeperPlan, plan_zookeeper
from pykbroker.errors import ConfigError
from pykbroker.server.cluster.broker_stores import open_database, open_errors, serve_dedicated
from pykbroker.server.net.binding import bind_option
from zk.server import Limits

logger = get_logger(__name__)

OPEN_PEER_PORTS = (
    "an ensemble's quorum and election ports have no authentication, so any host that reaches them could join and read"
    " all znodes. Restrict them to the other servers with a firewall, and confirm that with sslQuorum=false in zoo.cfg;"
    " or use a quorum of controllers with TLS (`pykbroker manual security`)"
)


@command("pykbroker zookeeper --listen 127.0.0.1:2181")
def zookeeper(
    listen: str | None = option(
        "HOST:PORT", "Address for clients; port 0 picks a free one. [localhost:2181]"
    ),
    data_dir: str | None = option(
        "DIR", "Directory for snapshots and the transaction log. [./pykbroker-data/zk]"
    ),
    tick_ms: int | None = option(
        "MS", "tickTime: session timeouts range from 2 to 20 ticks. [2000]", minimum=10
    ),
    max_connections_per_ip: int | None = option("N", "maxClientCnxns; 0 means no limit. [60]", minimum=0),
    tls_certificate: str | None = option(
        "FILE", "Require TLS on the client port, with the certificate and key in this PEM file."
    ),
    tls_client_ca: str | None = option(
        "FILE", "Require client certificates signed by a CA in this PEM file."
    ),
    config: str | None = option("FILE", "Read a zoo.cfg or zookeeper.properties. Other options override it."),
    ready_fd: int | None = READY_FD,
) -> int:
    """Run a ZooKeeper-compatible server, without a broker.

    It also reads the ZOO_* and ZOOKEEPER_* environment variables of ZooKeeper's images. See `pykbroker manual zookeeper`.
    """
    program_log.configure("info")
    plan = plan_zookeeper(
        config, os.environ, ZooKeeperOptions(listen, data_dir, tick_ms, max_connections_per_ip)
    )
    tls = server_tls(tls_certificate, tls_client_ca)
    if tls_client_ca is not None and plan.server_id is not None and not plan.config.accepts_open_peer_ports:
        raise ConfigError("--tls-client-ca", tls_client_ca, OPEN_PEER_PORTS)
    with ExitStack() as stack:
        default = layout_of(DEFAULT_DATA_DIR)
        if default is not None and os.path.abspath(plan.data_dir) == default.store_dir:
            stack.enter_context(ignored_by_git(DiskFiles(), os.path.dirname(default.store_dir)))
        return run(plan, tls, ready_fd)


def run(plan: ZooKeeperPlan, tls: ssl.SSLContext | None, ready_fd: int | None) -> int:
    """Serve until SIGTERM (exit code 0), Ctrl-C (130), SIGHUP (129) or a disk failure (74)."""
    for warning in plan.warnings:
        logger.warning("%s", warning)
    ignore_hangup_without_terminal()
    drop_root([each for each in (plan.data_dir, plan.log_dir) if each])
    raise_open_files_limit()
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    world = real_world()
    limits = limits_of(plan)
    port = bind_option(world.network, plan.listen_source, plan.listen)
    if plan.server_id is not None:
        from pykbroker.assembly.ensemble import run_quorum_peer  # noqa: PLC0415

        return run_loop(run_quorum_peer, world, plan, port, limits, tls, ready_fd)
    fix = (
        "Restore a backup, or move version-2 away and let the brokers recover their metadata"
        " (`pykbroker manual failures`)"
    )
    with open_errors(plan.data_dir, fix):
        database = open_database(plan.data_dir, world, "always", log_directory=plan.log_dir)
    database.snapshot_every = SNAPSHOT_EVERY

    async def maintain() -> OSError | None:
        await database.run()
        return database.failure

    async def serve() -> int:
        clients = partial(serve_dedicated, database, port, world, limits, tls)
        try:
            return await run_until_stopped(
                ("zookeeper is ready on", plan.data_dir), port, ready_fd, maintain, clients
            )
        finally:
            await database.close()

    return run_loop(serve)


def limits_of(plan: ZooKeeperPlan) -> Limits:
    config = plan.config
    defaults = Limits()
    per_ip = config.max_connections_per_ip
    return Limits(
        tick_ms=plan.tick_ms,
        max_connections=config.max_connections or defaults.max_connections,
        max_connections_per_ip=defaults.max_connections_per_ip if per_ip is None else per_ip,
        min_session_timeout_ms=config.min_session_timeout_ms,
        max_session_timeout_ms=config.max_session_timeout_ms,
        four_letter_words=config.four_letter_words,
    )


def server_tls(certificate: str | None, client_ca: str | None) -> ssl.SSLContext | None:
    """Return the TLS context for --tls-certificate and --tls-client-ca, or None if neither was given."""
    if certificate is None:
        if client_ca is not None:
            raise ConfigError("--tls-client-ca", client_ca, "it requires --tls-certificate")
        return None
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    # From Python 3.13 on, this flag would reject certificates that Java and the broker's listeners accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    try:
        context.load_cert_chain(certificate, password=lambda: "")  # OpenSSL would otherwise prompt for one.
    except (OSError, ValueError) as error:  # ssl.SSLError is an OSError.
        raise _pem_error("--tls-certificate", certificate, error, needs_key=True) from None
    if client_ca is not None:
        try:
            context.load_verify_locations(client_ca)
        except (OSError, ValueError) as error:
            raise _pem_error("--tls-client-ca", client_ca, error, needs_key=False) from None
        context.verify_mode = ssl.CERT_REQUIRED
        check_resumed_sessions(context)
    return context


def _pem_error(option_name: str, path: str, error: Exception, needs_key: bool) -> ConfigError:
    reason = _diagnose_pem(path, needs_key) or getattr(error, "strerror", None) or str(error)
    return ConfigError(option_name, path, f"not a usable PEM file: {reason}")


def _diagnose_pem(path: str, needs_key: bool) -> str | None:
    """Return what is visibly wrong with a PEM file, because OpenSSL's errors do not say."""
    try:
        with open(path, "rb") as file:
            data = file.read()
    except OSError:
        return None
    if b"\0" in data:
        return "it is binary or UTF-16; save it as UTF-8, or convert it with `openssl x509 -inform der`"
    if b"-----BEGIN CERTIFICATE" not in data and b"-----BEGIN TRUSTED" not in data:
        return "it contains no certificate"
    if needs_key and b"PRIVATE KEY-----" not in data:
        return "it contains no private key; put the certificate and the key into one file"
    if needs_key and b"ENCRYPTED" in data:
        return "its private key has a password; use an unencrypted key"
    return None
