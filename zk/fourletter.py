"""The four-letter commands (`ruok`, `srvr`, `mntr` ...), which monitoring tools send without a session.

The output has ZooKeeper's layout (org.apache.zookeeper.server.command), because tools parse it.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

from zk.data import MAX_PACKET_BYTES
from zk.sessions import session_timeout_range

if TYPE_CHECKING:
    from zk.connection import Connection
    from zk.server import Limits, Server

NOT_SERVING = "This ZooKeeper instance is not currently serving requests\n"
VERSION = "3.9.3-pykbroker"  # Tools choose their commands by this version.


def _srvr(server: Server) -> str:
    return f"Zookeeper version: {VERSION}\n{_summary(server)}"


def _stat(server: Server) -> str:
    clients = "".join(f" {_describe_connection(connection)})\n" for connection in server.connections)
    return f"Zookeeper version: {VERSION}\nClients:\n{clients}\n{_summary(server)}"


def _summary(server: Server) -> str:
    return (
        f"Latency min/avg/max: {server.latency}\n"
        f"Received: {_received(server)}\n"
        f"Sent: {_sent(server)}\n"
        f"Connections: {len(server.connections)}\n"
        f"Outstanding: {_outstanding(server)}\n"
        f"Zxid: 0x{server.database.tree.zxid:x}\n"
        f"Mode: {server.mode}\n"
        f"Node count: {len(server.database.tree.nodes)}\n"
    )


def _received(server: Server) -> int:
    return server.received + sum(connection.received for connection in server.connections)


def _sent(server: Server) -> int:
    return server.sent + sum(connection.sent for connection in server.connections)


def _outstanding(server: Server) -> int:
    return sum(connection.unsent for connection in server.connections)


def _describe_connection(connection: Connection) -> str:
    """Describe a connection as `stat` and `cons` do, without the closing parenthesis."""
    return f"/{connection.address}[1](queued={connection.unsent},recved={connection.received},sent={connection.sent}"


def _cons(server: Server) -> str:
    return (
        "".join(
            f" {_describe_connection(connection)},sid=0x{connection.session_id:x},to={connection.timeout_ms}"
            f",lzxid=0x{connection.last_zxid:x})\n"
            for connection in server.connections
        )
        + "\n"
    )


def _conf(server: Server) -> str:
    limits = server.limits
    shortest, longest = session_timeout_range(
        limits.tick_ms, limits.min_session_timeout_ms, limits.max_session_timeout_ms
    )
    return (
        f"dataDir={server.database.storage.directory}/version-2\n"
        f"dataLogDir={server.database.storage.log_directory}/version-2\n"
        f"tickTime={limits.tick_ms}\n"
        f"maxClientCnxns={limits.max_connections_per_ip}\n"
        f"minSessionTimeout={shortest}\n"
        f"maxSessionTimeout={longest}\n"
        f"jute.maxbuffer={limits.max_packet_bytes or MAX_PACKET_BYTES}\n"
        f"serverId={server.id}\n"
    )


def _wchs(server: Server) -> str:
    watches = server.watches
    count = sum(1 for _ in watches.watchers())
    return f"{count} connections watching {watches.paths_watched()} paths\nTotal watches:{watches.count()}\n"


def _mntr(server: Server) -> str:
    database = server.database
    latency = server.latency
    statistics = database.statistics()
    values = {
        "version": VERSION,
        "server_state": server.mode,
        "min_latency": f"{latency.minimum * 1000:.0f}",
        "avg_latency": f"{latency.average * 1000:.4f}",
        "max_latency": f"{latency.maximum * 1000:.0f}",
        "packets_received": _received(server),
        "packets_sent": _sent(server),
        "num_alive_connections": len(server.connections),
        "outstanding_requests": _outstanding(server),
        "znode_count": statistics.znodes,
        "watch_count": server.watches.count(),
        "ephemerals_count": statistics.ephemerals,
        "global_sessions": statistics.sessions,
        "approximate_data_size": database.tree.data_size(),
        "open_file_descriptor_count": _open_files(),
        "fsync_count": statistics.syncs,
        "snapshot_count": statistics.snapshots,
        "wall_clock_ms": database.now_ms(),  # ZooKeeper does not report this.
    }
    return "".join(f"zk_{name}\t{value}\n" for name, value in values.items())


def _open_files() -> int:
    try:
        return len(os.listdir("/proc/self/fd"))
    except OSError:  # not on Linux
        return -1


def _envi(server: Server) -> str:
    return f"Environment:\nzookeeper.version={VERSION}\npython.version={sys.version.split()[0]}\n"


COMMANDS: dict[bytes, Callable[[Server], str]] = {
    b"ruok": lambda server: "imok",
    b"isro": lambda server: "rw",
    b"srvr": _srvr,
    b"stat": _stat,
    b"mntr": _mntr,
    b"conf": _conf,
    b"cons": _cons,
    b"wchs": _wchs,
    b"envi": _envi,
}


def respond(server: Server | None, limits: Limits, first_bytes: bytes) -> str | None:
    """Return the response to a four-letter command, or None if the bytes are not one.

    `server` is None for a member of an ensemble that neither leads nor follows. Such a member still answers `ruok`,
    because a health check may have to pass before the other members are started.
    """
    if first_bytes in limits.extra_commands:
        return limits.extra_commands[first_bytes]()
    command = COMMANDS.get(first_bytes)
    if command is None:
        return None
    word = first_bytes.decode()
    allowed = limits.four_letter_words
    if allowed is not None and word not in allowed:
        return f"{word} is not executed because it is not in the whitelist.\n"  # ZooKeeper's exact text
    if server is None:
        return "imok" if word == "ruok" else NOT_SERVING
    return command(server)
