"""The child process in which `pykbroker run` runs the replacement for one of Kafka's scripts.

    python -m pykbroker.cli.kafka_scripts.script_process FOLDER SCRIPT ARGUMENT...

FOLDER has its input files. If the parent is killed, this process removes the folder and exits.
"""

from __future__ import annotations

import os
import shutil
import socket
import sys
import threading
from typing import Any

from pykbroker.cli import main

POLL_INTERVAL_S = 0.5


def exit_with_parent(parent: int, folder: str) -> None:
    while os.getppid() == parent:
        threading.Event().wait(POLL_INTERVAL_S)
    shutil.rmtree(folder, ignore_errors=True)
    os._exit(1)


def resolve_all_names_to_loopback() -> None:
    """Resolve every name to loopback, because brokers with TLS advertise their containers' names."""
    resolve = socket.getaddrinfo

    def getaddrinfo(host: object, *arguments: Any, **options: Any) -> Any:
        return resolve("127.0.0.1", *arguments, **options)

    socket.getaddrinfo = getaddrinfo


if __name__ == "__main__":
    resolve_all_names_to_loopback()
    threading.Thread(target=exit_with_parent, args=(os.getppid(), sys.argv[1]), daemon=True).start()
    sys.exit(main(sys.argv[2:]))
