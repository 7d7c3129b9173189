"""`pykbroker record`: record requests and responses for `pykbroker replay`."""

from __future__ import annotations

import os
from typing import BinaryIO

from pykbroker.base.processes.this_process import exit_code_queue
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, option, options
from pykbroker.cli.traffic.proxy_options import ProxyOptions, running_tap
from pykbroker.errors import ExitCode, StartError
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.traffic.file_input import read_file
from pykbroker.tools.traffic.frames import MemoryBudget
from pykbroker.tools.traffic.recorder import Recorder
from pykbroker.tools.traffic.recording import MAX_MESSAGE_BYTES
from pykbroker.tools.traffic.viewer import print_notice

MEGABYTE = 1_000_000
MEBIBYTE = 1024 * 1024
MAX_BUFFERED_MEGABYTES = 256


@command(
    "pykbroker record shop.recording",
    "pykbroker record shop.recording --upstream kafka:9092 --listen 127.0.0.1:19092",
    "pykbroker record shop.recording --read capture.pcap",
)
def record(
    file: str = argument(),
    proxy_options: ProxyOptions = options(ProxyOptions),
    capture: str | None = option(
        "--read CAPTURE", "Convert a packet capture (pcap, pcapng) instead of recording live traffic."
    ),
    max_size: int = option("MB", "The maximum size of the file.", shown_default=1000, minimum=1),
) -> None:
    """Capture clients' requests; to save records, use `export`.

    Point the clients at the printed address instead of the broker, and stop with Ctrl-C. The file is for
    `pykbroker replay`. It contains the requests with their timing, including produced records, but no passwords or tokens.
    """
    budget = MemoryBudget(MAX_BUFFERED_MEGABYTES * MEGABYTE, MAX_MESSAGE_BYTES)
    recorder = Recorder(create_private_file(file), max_size * MEGABYTE, print_notice)
    try:
        if capture is not None:
            read_file(capture, recorder, print_notice, budget)
        else:
            with exit_code_queue() as exit_codes, running_tap(proxy_options, recorder, budget):
                exit_codes.get()
    except StartError:
        if not recorder.connections:
            recorder.close()  # Windows cannot remove an open file.
            os.unlink(file)  # Let the next attempt use the same name.
        raise
    finally:
        recorder.close()
        if os.path.exists(file):
            requests = pluralize(recorder.requests, "request")
            print_notice(
                f"Recorded {requests} from {pluralize(recorder.connections, 'connection')} in {file}"
            )
    if recorder.failure is not None:
        raise CommandError(f"{file} is incomplete: {recorder.failure}")
    if recorder.oversized_requests:
        raise CommandError(
            f"{file} is incomplete: it lacks {pluralize(recorder.oversized_requests, 'request')} above the limit of"
            f" {MAX_MESSAGE_BYTES // MEBIBYTE} MiB each, or {MAX_BUFFERED_MEGABYTES} MB for all in flight"
        )


def create_private_file(path: str) -> BinaryIO:
    """Create a file that only its owner can read."""
    try:
        return open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb")
    except FileExistsError:
        raise CommandError(
            f"{path} already exists; remove it, or give another name", ExitCode.CANTCREAT
        ) from None
    except OSError as error:
        raise CommandError(f"{path}: {error.strerror}", ExitCode.CANTCREAT) from None
