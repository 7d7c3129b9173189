"""Kafka's record formats: v2 record batches, v0 and v1 message sets, and the compression codecs.

Three modules are also built as a C extension (pykbroker/base/installation/compiling.py), which is in a subdirectory whose
name contains the checksum of its source, and only the directory of the current source is searched. So after an edit or an
upgrade, a stale extension is never imported, and they run as plain Python. PYKBROKER_PLAIN=1 ignores the extension.
"""

from __future__ import annotations

import os
from contextlib import suppress
from zlib import crc32

EXTENSION_MODULES = ("checksums", "key_offsets", "parsing")
EXTENSION_SOURCES = tuple(name + suffix for name in EXTENSION_MODULES for suffix in (".py", ".pxd"))


def extension_directory(package: str) -> str:
    """Return the directory of the extension for the sources in `package`. Raises OSError if they cannot be read."""
    checksum = 0
    for name in EXTENSION_SOURCES:
        with open(os.path.join(package, name), "rb") as file:
            checksum = crc32(file.read(), checksum)
    return os.path.join(package, f"compiled-{checksum:08x}")


def yield_gil() -> None:
    """Let other threads run. The interpreter hands the GIL to a waiting thread when it enters any Python function."""


if os.environ.get("PYKBROKER_PLAIN") != "1":
    with suppress(OSError):  # a package without source files, such as one in a zip archive, has no extension
        __path__.insert(0, extension_directory(__path__[0]))
