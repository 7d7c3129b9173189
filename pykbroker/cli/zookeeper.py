"""`pykbroker zookeeper`: znodes on a port, without a broker. (zk/server.py)

Start: bind the port (a busy one ends the start before anything is touched), lock and open the directory, accept.
"""

from __future__ import annotations

import ssl
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.errors import ConfigError, ExitCode
from pykbroker.machine.announcing import SWITCH_INTERVAL_S, reached_at, say, tell_ready
from pykbroker.machine.network import ListeningSocket
from pykbroker.machine.this_process import raise_open_files_limit
from pykbroker.machine.world import machine
from pykbroker.process import run_loop, settle_the_collector, stop_on_signals
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.broker_stores import open_database, opening, serve_many
from pykbroker.server.net.binding import bind_option
from zk.server import Limits

if TYPE_CHECKING:
    from pykbroker.config.zoo_cfg import ZooCfg

logger = get_logger(__name__)

# Writes: a server gets more of them than a broker, and its next start may take 0.1 s longer.
SNAPSHOT_EVERY = 10_000


def run(
    listen: str,
    data_dir: str,
    ready_fd: int | None,
    limits: Limits,
    tls: ssl.SSLContext | None = None,
    ensemble: ZooCfg | None = None,
) -> int:
    """Serves until SIGTERM (exit code 0), Ctrl-C (130) or SIGHUP (129); 74 when the disk fails.

    ensemble: the settings of a file that names several servers.
    """
    raise_open_files_limit()
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    world = machine()
    port = bind_option(world.network, "--listen", listen)
    if ensemble is not None:
        from pykbroker.cli.ensemble import take_part

        return run_loop(take_part, world, port, data_dir, ready_fd, limits, tls, ensemble)
    with opening(data_dir):
        database = open_database(data_dir, world, "always")
    database.snapshot_every = SNAPSHOT_EVERY

    async def work() -> object:
        await database.run()
        return database.failure

    async def serve() -> int:
        clients = partial(serve_many, database, port, world, limits, tls)
        try:
            return await until_ended(("zookeeper is ready on", data_dir), port, ready_fd, work, clients)
        finally:
            await database.close()

    return run_loop(serve)


def tls_of(certificate: str | None, client_ca: str | None) -> ssl.SSLContext | None:
    """TLS with the certificate and key of a PEM file. client_ca: then clients must show a certificate that it signed."""
    if certificate is None:
        if client_ca is not None:
            raise ConfigError("--tls-client-ca", client_ca, "it needs --tls-certificate beside it")
        return None
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    option, value = "--tls-certificate", certificate
    try:
        context.load_cert_chain(certificate, password=lambda: "")  # or OpenSSL asks for one at the terminal
        if client_ca is not None:
            option, value = "--tls-client-ca", client_ca
            context.load_verify_locations(client_ca)
            context.verify_mode = ssl.CERT_REQUIRED
    except (OSError, ValueError) as error:  # ssl.SSLError is the first
        reason = missing_in(value, with_key=value is certificate) or getattr(error, "strerror", None) or error
        raise ConfigError(option, value, f"no PEM file that can be used: {reason}") from None
    return context


def missing_in(path: str, with_key: bool) -> str | None:
    """What a PEM file lacks, for which OpenSSL has no words; None: nothing that can be seen."""
    try:
        with open(path, "rb") as file:
            data = file.read()
    except OSError:
        return None
    if b"\0" in data:
        return "it is binary, or saved in UTF-16; save it as UTF-8, or convert it with `openssl x509 -inform der`"
    if b"-----BEGIN CERTIFICATE" not in data and b"-----BEGIN TRUSTED" not in data:
        return "there is no certificate in it"
    if with_key and b"PRIVATE KEY-----" not in data:
        return "there is no private key in it; put both into one file"
    return "its private key has a password; give one without" if with_key and b"ENCRYPTED" in data else None


async def until_ended(
    said: tuple[str, str],
    port: ListeningSocket,
    ready_fd: int | None,
    work: Callable[[], Awaitable[object]],
    beside: Callable[[], Awaitable[object]] | None = None,
    who: str = "server",
) -> int:
    """Until a signal comes, or `work` returns why the disk has failed; the exit code.

    said: what it is, and where its data lie. beside: runs as long.
    """
    exit_codes: list[int] = []

    def stop(exit_code: int) -> None:
        exit_codes.append(exit_code)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        await nursery.start(stop_on_signals, stop)
        if beside is not None:
            nursery.start_soon(beside)
        reached = reached_at(port.host, port.port)
        what, directory = said
        say(f"pykbroker {what} {reached}; data in {directory}")
        tell_ready(ready_fd, reached)
        settle_the_collector()
        logger.error("the disk failed and the %s stops: %s", who, await work())
        stop(ExitCode.IOERR)
    return exit_codes[0]
