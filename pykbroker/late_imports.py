"""What a quick start put off is imported once the broker is ready.

A module that is imported at its first use may be another one by then, or gone: whoever upgrades or removes the package
does not first stop the broker. So soon after the start everything that it may ever need is there: a module at a time, in a
thread of its own, while clients are served. The codecs come first: a library that is missing is told of at the start, and
not when the first compressed record comes.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Callable, Iterator
from contextlib import suppress
from importlib import import_module
from typing import TypeVar

import trio

from pykbroker.machine.files import OUT_OF_DESCRIPTORS
from pykbroker.machine.threads import Threads
from pykbroker.program_log import get_logger
from wire.records.batch import Codec, crc32c
from wire.records.compression import compress

logger = get_logger(__name__)

T = TypeVar("T")

AFTER_S = 0.3
PAUSE_S = 0.005  # between two modules
PACKAGES = (
    "pykbroker.api",
    "pykbroker.config",
    "pykbroker.core",
    "pykbroker.log",
    "pykbroker.server",
    "pykbroker.text",
    "wire.records",
    "zk",
)
ALONE = (
    "pykbroker.machine.installing",
    "wire.codegen",
    "wire.reference",
    "wire.resolve",
    "wire.saved_text",
    "decimal",
    "ipaddress",
    "difflib",
)
NEVER = ("pykbroker.api.protocol_document", "pykbroker.config.settings_document", "zk.fourletter")


def modules() -> Iterator[str]:
    """Their names."""
    for name in PACKAGES:
        package = import_module(name)
        for module in pkgutil.walk_packages(package.__path__, f"{name}."):
            if module.name not in NEVER:
                yield module.name
    yield from ALONE
    from pykbroker.api.served_versions import APIS

    for api in APIS:
        yield f"wire.messages.{api.module}"


async def import_the_rest(threads: Threads) -> None:
    """Raises nothing: a broker serves without it."""
    await trio.sleep(AFTER_S)
    await import_codecs(threads)
    with suppress(ImportError, OSError):
        await when_files_open(threads, crc32c, b"")
    with suppress(ImportError, OSError):
        for name in await when_files_open(threads, lambda: [*modules()]):
            with suppress(ImportError, OSError):
                await when_files_open(threads, import_module, name)
            await trio.sleep(PAUSE_S)


async def import_codecs(threads: Threads) -> None:
    """Uses each of them once, and logs what is missing."""
    for codec in set(Codec) - {Codec.NONE}:
        try:
            await when_files_open(threads, compress, codec, b"")
        except (ImportError, OSError) as error:
            logger.error(
                "clients cannot use compression.type=%s: %s; install pykbroker again, with all that it depends on",
                codec.name.lower(),
                error,
            )
        await trio.sleep(PAUSE_S)


async def when_files_open(threads: Threads, work: Callable[..., T], *arguments: object) -> T:
    """Does it in a thread, and again for as long as the process has no descriptor left."""
    while True:
        try:
            return await threads.run(work, *arguments)
        except OSError as error:
            if error.errno not in OUT_OF_DESCRIPTORS:
                raise
        await trio.sleep(AFTER_S)
