"""Background imports of the modules that startup has skipped.

People upgrade or uninstall the package without stopping the broker, so a module that is imported at first use could
have changed or disappeared by then. Soon after startup, the broker therefore imports everything that it may need, one
module at a time in a worker thread. The compression codecs come first, so that a missing library is reported at startup
and not when the first compressed record arrives.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from pkgutil import iter_modules, walk_packages
from typing import TypeVar

import trio

import wire
from pykbroker.api.served_versions import APIS
from pykbroker.base.machine.files import OUT_OF_DESCRIPTORS
from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from wire.records.batch import Codec, crc32c
from wire.records.compression import compress, decompress

logger = get_logger(__name__)

T = TypeVar("T")

START_DELAY_S = 0.3
PAUSE_S = 0.005  # between two imports
# The server comes first, because background tasks such as the log cleaner need it without any request.
PACKAGES = (
    *(f"pykbroker.{name}" for name in ("server", "api", "credentials", "config", "core", "log", "base.text")),
    "wire.records",
    "zk",
)
# The programs that print the manual and the stubs, and the Kerberos modules, whose library most brokers never need.
UNUSED = re.compile(r"(_document|\.__main__|\.stubs|\.gssapi_\w+)$")
ONLY_WITH_PEERS = "pykbroker.server.upkeep.repair."


def modules() -> list[str]:
    """Return the modules of the broker's packages, of the message codec and of the supported APIs' messages."""
    found = [each for name in PACKAGES for each in walk_packages(import_module(name).__path__, f"{name}.")]
    found += (each for each in iter_modules(wire.__path__, "wire.") if not each.ispkg)
    names = [each.name for each in found if not UNUSED.search(each.name)]
    return [*names, *(f"wire.messages.{api.module}" for api in APIS)]


async def import_remaining(threads: Threads, can_have_peers: bool = True) -> None:
    """Import the remaining modules. Failures are not fatal."""
    await trio.sleep(START_DELAY_S)
    await import_codecs(threads)
    with suppress(ImportError, OSError):
        await run_with_fd_retry(threads, crc32c, b"")
    with suppress(ImportError, OSError):
        for name in await run_with_fd_retry(threads, modules):
            is_needed = can_have_peers or not name.startswith(ONLY_WITH_PEERS)
            if name in sys.modules or not is_needed:
                continue
            with suppress(ImportError, OSError):
                await run_with_fd_retry(threads, import_module, name)
            await trio.sleep(PAUSE_S)


async def import_codecs(threads: Threads) -> None:
    """Use each compression codec once, and log those that are missing."""
    for codec in set(Codec) - {Codec.NONE}:
        try:
            await run_with_fd_retry(threads, use_codec, codec)
        except (ImportError, OSError) as error:
            logger.error(
                "Clients cannot use compression.type=%s: %s; reinstall pykbroker with all its dependencies",
                codec.name.lower(),
                error,
            )
        await trio.sleep(PAUSE_S)


def use_codec(codec: Codec) -> None:
    """Compress and decompress nothing. For gzip, these take different libraries."""
    decompress(codec, compress(codec, b""))


async def run_with_fd_retry(threads: Threads, work: Callable[..., T], *arguments: object) -> T:
    """Call `work` in a worker thread, and retry for as long as the process is out of file descriptors."""
    while True:
        try:
            return await threads.run(work, *arguments)
        except OSError as error:
            if error.errno not in OUT_OF_DESCRIPTORS:
                raise
        await trio.sleep(START_DELAY_S)
