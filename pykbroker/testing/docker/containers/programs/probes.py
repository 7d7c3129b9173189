"""The programs that inspect the container or wait for a port."""

from __future__ import annotations

import getopt
import re
import socket
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from pykbroker.config.properties import parse_properties
from pykbroker.testing.docker.containers.programs.endpoints import find_endpoint
from pykbroker.testing.docker.containers.shell.processes import parse_duration
from pykbroker.testing.docker.containers.shell.system import (
    UNKNOWN,
    Call,
    Unsupported,
    decode,
    encode,
    parse_options,
    quoted,
)
from pykbroker.testing.docker.containers.spec import HOST

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.programs.container import ContainerSystem

POLL_INTERVAL_S = 0.1
SOCKET_TIMEOUT_S = 10.0
READY_OPTIONS = [
    "bootstrap_broker_list=",
    "bootstrap-servers=",
    "config=",
    "security-protocol=",
    "zookeeper_connect=",
]
"""The long options of `kafka-ready`. Each begins with the letter of its short form."""


def _hostname(system: ContainerSystem, call: Call) -> int:
    options, operands = parse_options(call, "Ifis")
    if operands:
        raise Unsupported("changing the host name is not supported")
    call.print(system.service.address if options.keys() & {"i", "I"} else system.hostname)
    return 0


def _date(system: ContainerSystem, call: Call) -> int:
    _, operands = parse_options(call, "u")
    pattern = operands[0] if operands else "+%a %b %d %H:%M:%S UTC %Y"
    if len(operands) > 1 or not re.fullmatch(r"\+([ -$&-~]|%[abdmsyFHMSTY%])*", pattern):
        raise Unsupported(f"{quoted(' '.join(['date', *operands]))} is not supported")
    call.print(time.strftime(pattern[1:].replace("%s", str(int(time.time()))), time.gmtime()))
    return 0


def _ls(system: ContainerSystem, call: Call) -> int:
    """The files inside an image are not known, so start and setup commands can only print the result."""
    if system.is_live:
        raise Unsupported("`ls` is not supported, because the files inside the image are not known")
    call.streams.stdout(UNKNOWN)
    return 0


def _nc(system: ContainerSystem, call: Call) -> int:
    if not system.is_live:
        call.streams.stdout(
            "" if any(re.fullmatch("-[a-z]*z.*", each) for each in call.arguments) else UNKNOWN
        )
        return 0
    options, operands = parse_options(call, "4nq:vw:z")
    if len(operands) != 2:
        raise Unsupported("`nc` is supported only with a host and a port")
    endpoint = find_endpoint(system.network, ":".join(operands))
    if endpoint is None:
        return call.fail(f"connect to {' port '.join(operands)}: Connection refused") if "v" in options else 1
    if request := "" if "z" in options else call.streams.stdin.readline():
        if endpoint.kind != "zookeeper" or not endpoint.port:
            raise Unsupported("`nc` can send data only to a ZooKeeper port that is published")
        try:
            with socket.create_connection((HOST, endpoint.port), SOCKET_TIMEOUT_S) as connection:
                connection.sendall(encode(request.strip()))
                response = b"".join(iter(lambda: connection.recv(65536), b""))
        except OSError as error:
            return call.fail(str(error))
        call.streams.stdout(decode(response))
    return 0


def _wait_until(system: ContainerSystem, call: Call, timeout: str, is_ready: Callable[[], object]) -> int:
    with system.time_limit(parse_duration(timeout)):
        while not is_ready():
            system.sleep(POLL_INTERVAL_S)
        return 0
    return call.fail(f"not ready after {timeout} s")


def _confluent_utility(system: ContainerSystem, call: Call) -> int:
    """cub, dub and ub. The images' own scripts use them to check and write the configuration."""
    if not system.is_live:
        return 0
    try:
        given, words = getopt.gnu_getopt(call.arguments, "b:c:s:z:", READY_OPTIONS)
    except getopt.GetoptError:
        given, words = [], []
    options = {name.lstrip("-")[0]: value for name, value in given}
    match words:
        case ["kafka-ready", count, timeout] if count.isdecimal():
            try:
                settings = parse_properties(system.read(call.path(options["c"]))) if "c" in options else {}
            except (OSError, ValueError) as error:
                return call.fail(str(error))
            if not (address := options.get("b") or options.get("z") or settings.get("bootstrap.servers", "")):
                return call.fail("kafka-ready needs the address of a broker or of ZooKeeper")
            return _wait_until(system, call, timeout, lambda: _broker_count(system, address) >= int(count))
        case ["zk-ready", servers, timeout]:
            return _wait_until(
                system, call, timeout, lambda: find_endpoint(system.network, servers, "zookeeper")
            )
        case ["sr-ready" | "wait", host, port, timeout]:
            return _wait_until(system, call, timeout, lambda: system.can_connect(host, port))
    raise Unsupported(f"{quoted(' '.join([call.name, *call.arguments]))} is not supported")


def _broker_count(system: ContainerSystem, address: str) -> int:
    endpoint = find_endpoint(system.network, address)
    return len(endpoint.broker.znode_children("/brokers/ids") or ()) if endpoint and endpoint.broker else 0


PROGRAMS: dict[str, Callable[[ContainerSystem, Call], int]] = {
    **dict.fromkeys(("cub", "dub", "ub"), _confluent_utility),
    "date": _date,
    "hostname": _hostname,
    "ls": _ls,
    "nc": _nc,
}
