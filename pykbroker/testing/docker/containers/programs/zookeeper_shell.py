"""`ls` and `get` of zookeeper-shell and zkCli, answered from the metadata store."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from pykbroker.testing.docker.containers.programs.endpoints import find_endpoint
from pykbroker.testing.docker.containers.shell.system import Call, Unsupported, decode, quoted

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.programs.container import ContainerSystem

ZOOKEEPER_PORT = 2181


def run_zookeeper_shell(system: ContainerSystem, call: Call) -> int:
    words = call.arguments
    if call.name == "zkCli":
        words = words[1:] if words[:1] == ["-server"] else ["localhost", *words]
    if not words:
        return call.fail("expected HOST:PORT and a command")
    call.print(f"Connecting to {words[0]}")
    endpoint = find_endpoint(system.network, words[0], "zookeeper", ZOOKEEPER_PORT)
    if endpoint is None:
        return call.fail(f"no ZooKeeper listens at {words[0]}")
    if endpoint.broker is None:
        raise Unsupported(f"`{call.name}` is supported only while a broker uses that ZooKeeper")
    call.print("", "WATCHER::", "", "WatchedEvent state:SyncConnected type:None path:null")
    status = 0
    for command in (
        [" ".join(words[1:])] if words[1:] else filter(str.strip, iter(call.streams.stdin.readline, ""))
    ):
        found = re.fullmatch(r"(ls|get)\s+(/|(?:/[\w@%:-][\w@%:.-]*)+)", command.strip())
        if found is None:
            raise Unsupported(
                f"of `{call.name}`, only `ls PATH` and `get PATH` are supported, not {quoted(command)}"
            )
        path = ("".join(words[0].partition("/")[1:]).rstrip("/") + found[2]).rstrip("/")
        chroot = endpoint.broker.chroot
        if not f"{path}/".startswith(f"{chroot}/"):
            raise Unsupported(f"`{call.name}` can read only below the brokers' chroot {chroot}")
        path = path.removeprefix(chroot) or "/"
        if (children := endpoint.broker.znode_children(path)) is None:
            call.streams.stderr(f"Node does not exist: {found[2]}\n")
            status = 1
        elif found[1] == "ls":
            call.print(f"[{', '.join(sorted(children))}]")
        else:
            data = endpoint.broker.znode_data(path)
            call.print("null" if data is None else decode(data))
    return status
