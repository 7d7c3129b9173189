"""The first process in a JVM's namespaces: `worker.py DIRECTORY COMMAND...`.

It enables loopback, mounts a memory file system on DIRECTORY, starts the fork server, and then becomes the JVM. When the
JVM exits, the kernel ends every node.

The fork server saves the second of CPU time that each node would spend on imports. A client of DIRECTORY/socket sends
three lines: a properties file, a log file and KAFKA_OPTS. It receives the node's process ID, and a second line when the
node is ready. The node runs `pykbroker serve --config FILE`.
"""

from __future__ import annotations

import gc
import importlib
import os
import signal
import socket
import struct
import subprocess
import sys
from typing import NoReturn

SIOCSIFFLAGS, IFF_UP = 0x8914, 1
PRELOADED = (
    "pykbroker.assembly.process",
    "pykbroker.cli.servers.serve",
    "pykbroker.assembly.controller",
    "pykbroker.assembly.quorum_plan",
)


def enable_loopback() -> None:
    import fcntl

    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


def preload() -> None:
    """Import the broker's modules, and generate the codecs of the latest message versions."""
    from pykbroker.assembly import late_imports
    from wire.catalog import all_messages

    for name in (*late_imports.modules(), *PRELOADED):
        importlib.import_module(name)
    for message in all_messages():
        message.parser(message.versions.last)
        message.builder(message.versions.last)
    gc.freeze()


def serve_forks(server: socket.socket) -> NoReturn:
    preload()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while True:
        connection, _ = server.accept()
        if os.fork() == 0:
            server.close()
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            run_node(connection)
        connection.close()


def run_node(connection: socket.socket) -> NoReturn:
    from pykbroker.cli import main

    with connection.makefile() as lines:
        config, log, options = (lines.readline().strip() for _ in range(3))
    if options:
        os.environ["KAFKA_OPTS"] = options
    output = os.open(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.dup2(output, 1)
    os.dup2(output, 2)
    connection.sendall(b"%d\n" % os.getpid())
    status = main(["serve", "--config", config, "--ready-fd", str(connection.detach())])
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(status)


def start(directory: str, command: list[str]) -> NoReturn:
    enable_loopback()
    subprocess.run(["mount", "-t", "tmpfs", "none", directory], check=True)
    os.chdir(directory)
    server = socket.socket(socket.AF_UNIX)
    server.bind("socket")
    server.listen()
    if os.fork() == 0:
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)  # Standard input and output belong to the JVM.
        os.dup2(2, 1)
        serve_forks(server)
    os.execvp(command[0], command)


if __name__ == "__main__":
    start(sys.argv[1], sys.argv[2:])
