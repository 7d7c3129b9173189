"""The int16 prefix of versioned data: the record type before a stored key, and the version before anything else."""

from __future__ import annotations

import struct

from wire.errors import WireError

INT16 = struct.Struct(">h")


def read_prefix(data: bytes) -> int:
    """Return the int16 at the start of `data`. Raise WireError if `data` is too short."""
    if len(data) < INT16.size:
        raise WireError(f"the data is too short for a version prefix: {len(data)} bytes")
    number: int = INT16.unpack_from(data)[0]
    return number
