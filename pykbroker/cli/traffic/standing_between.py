"""What `pykbroker tap` and `pykbroker record` have in common: a tap that runs beside what the command does."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from pykbroker.cli.options import Options, option
from pykbroker.client.failure import Failed
from pykbroker.errors import ConfigError, ExitCode, StartError
from pykbroker.text.addresses import host_and_port, is_loopback
from wire.errors import WireError

if TYPE_CHECKING:
    from pykbroker.cli.traffic.conversation import Audience
    from pykbroker.cli.traffic.frames import Room
    from pykbroker.cli.traffic.proxy import Connect, Tap

SWITCH_S = 0.0005
"""For how long another thread may hold up those that pass bytes on."""


class Between(Options):
    """Where a tap stands."""

    upstream: str = option(
        "HOST:PORT", "A broker. The others of its cluster are found.", usual="127.0.0.1:9092"
    )
    listen: str = option(
        "HOST:PORT",
        "Where clients connect instead. Other brokers get the next free ports.",
        usual="127.0.0.1:19092",
    )
    advertise: str | None = option("HOST", "Under which name clients reach this machine. [as they came]")
    upstream_config: str | None = option(
        "FILE",
        "Client settings for brokers that want TLS or a login. Clients then connect here in the clear.",
    )


@contextmanager
def running_tap(options: Between, audience: Audience, room: Room | None = None) -> Iterator[Tap]:
    from pykbroker.cli.traffic.proxy import Tap
    from pykbroker.cli.traffic.viewer import say_of_tap

    broker = address_of("--upstream", options.upstream)
    own = address_of("--listen", options.listen)
    connect = way_to_brokers(options.upstream_config)
    try:
        tap = Tap(broker, own, connect, audience, say_of_tap, options.advertise, room)
    except OSError as error:
        raise Failed(f"--listen {options.listen}: {error.strerror}", ExitCode.UNAVAILABLE) from None
    sys.setswitchinterval(SWITCH_S)
    thread = threading.Thread(target=tap.run, daemon=True)
    try:
        thread.start()
        say_of_tap(
            f"clients of {host_and_port((own[0], tap.port))} reach {host_and_port(broker)}; Ctrl-C ends it"
        )
        if options.upstream_config is not None and not is_loopback(own[0]):
            say_of_tap(
                f"warning: any host that reaches {host_and_port((own[0], tap.port))} connects without TLS or"
                f" authentication, and uses the credentials in {options.upstream_config}"
            )
        try:
            connect(*broker).close()
        except (OSError, StartError, WireError) as error:  # it may come later
            cause = error.strerror if isinstance(error, OSError) and error.strerror else error
            say_of_tap(f"{host_and_port(broker)} does not answer yet: {cause}")
        yield tap
    finally:
        if thread.is_alive():  # Ctrl-C may come at any time
            tap.close()
            thread.join()


def address_of(option: str, text: str) -> tuple[str, int]:
    from pykbroker.text import addresses

    try:
        host, port = addresses.address_of(text)
    except ValueError as error:
        raise ConfigError(option, text, str(error)) from None
    return host or "127.0.0.1", port


def way_to_brokers(path: str | None) -> Connect:
    from pykbroker.client.connection import way_in
    from pykbroker.client.settings import read_client_settings

    connect = way_in(read_client_settings(path))
    return lambda host, port: connect(host, port).detach()
