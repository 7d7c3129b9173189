"""The options and the startup of the proxy that `pykbroker tap` and `pykbroker record` share."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from pykbroker.base.machine.localhost import (
    LOCALHOST,
)
from pykbroker.base.text import addresses
from pykbroker.base.text.addresses import format_address, is_loopback
from pykbroker.cli.common.options import Options, option
from pykbroker.errors import ConfigError, ExitCode, StartError
from pykbroker.tools.client.connection import make_connector
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.settings import read_client_settings
from pykbroker.tools.traffic.proxy import Connect, Tap
from pykbroker.tools.traffic.viewer import print_notice
from wire.errors import WireError

if TYPE_CHECKING:
    from pykbroker.tools.traffic.conversation import ExchangeListener
    from pykbroker.tools.traffic.frames import MemoryBudget

DEFAULT_LISTEN = "127.0.0.1:19092"
SWITCH_INTERVAL_S = 0.0005
"""The interpreter's thread switch interval. It limits how long decoding and printing delay the forwarding threads."""


class ProxyOptions(Options):
    """The addresses of the proxy and of the cluster."""

    upstream: str = option(
        "HOST:PORT", "A broker of the cluster. The others are discovered.", shown_default="127.0.0.1:9092"
    )
    listen: str | None = option(
        "HOST:PORT",
        "Address for clients to connect to. Further brokers get the next free ports. [127.0.0.1:19092]",
    )
    advertise: str | None = option(
        "HOST", "Host name to advertise to clients. [the address that they connected to]"
    )
    upstream_config: str | None = option(
        "FILE",
        "Client properties for brokers that require TLS or SASL. Clients then connect with PLAINTEXT.",
    )


@contextmanager
def running_tap(
    options: ProxyOptions, listener: ExchangeListener, budget: MemoryBudget | None = None
) -> Iterator[Tap]:
    broker = parse_address("--upstream", options.upstream)
    listen_text = DEFAULT_LISTEN if options.listen is None else options.listen
    listen = parse_address("--listen", listen_text)
    has_default_host = options.listen is None or listen_text.startswith(":")
    bound = (LOCALHOST, listen[1]) if has_default_host else listen
    connect = broker_connector(options.upstream_config)
    try:
        tap = Tap(broker, bound, connect, listener, print_notice, options.advertise, budget)
    except OSError as error:
        raise CommandError(f"--listen {listen_text}: {error.strerror}", ExitCode.UNAVAILABLE) from None
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    thread = threading.Thread(target=tap.run, daemon=True)
    try:
        thread.start()
        # This is the ready line. Programs read the port from it, so its text must not change.
        print_notice(
            f"clients of {format_address((listen[0], tap.port))} reach {format_address(broker)}; Ctrl-C ends it"
        )
        if options.upstream_config is not None and not is_loopback(listen[0]):
            print_notice(
                f"warning: any host that reaches {format_address((listen[0], tap.port))} connects without TLS or"
                f" authentication, and uses the credentials in {options.upstream_config}"
            )
        try:
            connect(*broker).close()
        except (OSError, StartError, WireError) as error:  # The broker may start later.
            cause = error.strerror if isinstance(error, OSError) and error.strerror else error
            print_notice(f"cannot connect to {format_address(broker)} yet: {cause}")
        yield tap
    finally:
        if thread.is_alive():  # Ctrl-C can arrive before the thread has started.
            tap.close()
            thread.join()


def parse_address(option: str, text: str) -> tuple[str, int]:
    try:
        host, port = addresses.parse_host_port(text)
    except ValueError as error:
        raise ConfigError(option, text, str(error)) from None
    return host or "127.0.0.1", port


def broker_connector(path: str | None) -> Connect:
    connect = make_connector(read_client_settings(path))
    return lambda host, port: connect(host, port).detach()
