"""The format of the file `pykbroker.journal-<journal ID>`, which holds rounds and otherwise zeros.

Each round starts at a multiple of BLOCK_BYTES, and is padded with zeros. Numbers are big-endian.

    round     journal ID (8 bytes), CRC-32C of the rest without the padding (4), sequence number (8), sequence number of
              the first live round (8), size of the entries (4), entries
    entry     link ID (8), base offset of the segment (8), position (8), first offset (8), end offset (8), size of the
              batches (4), size of the name (1), the name of the log's directory, batches

The journal ID is random and no client learns it, so no record can pass for a round. The file has no header that a crash
could tear: the round with the highest sequence number says which ones are live. Another format needs another file name.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from struct import Struct
from typing import NamedTuple

from pykbroker.base.machine.files import Files
from pykbroker.log.flushing.journal_link import JournalEntry
from wire.records.batch import crc32c

JOURNAL_PREFIX = "pykbroker.journal-"
JOURNAL_ID_BYTES = 8
JOURNAL_NAME = re.compile(re.escape(JOURNAL_PREFIX) + "[0-9a-f]{16}")
BLOCK_BYTES = 4096  # The largest common sector, and the unit in which the kernel writes.

ROUND_START = Struct(">8sI")
ROUND_FIELDS = Struct(">qqI")
ROUND_HEADER_BYTES = ROUND_START.size + ROUND_FIELDS.size
ENTRY_HEADER = Struct(">8sqqqqIB")
MAX_ENTRY_OVERHEAD = ENTRY_HEADER.size + 255


class StoredRound(NamedTuple):
    sequence: int
    first_live: int
    payload: memoryview


class JournalContent(NamedTuple):
    """The live entries of each link by their position, and the number of live rounds that are damaged."""

    by_link: dict[bytes, list[JournalEntry]]
    damaged_rounds: int


def encode_round(journal_id: bytes, sequence: int, first_live: int, entries: Sequence[JournalEntry]) -> bytes:
    parts: list[bytes] = []
    for link_id, log_name, segment_offset, position, first_offset, end_offset, data in entries:
        name = log_name.encode()
        header = ENTRY_HEADER.pack(
            link_id, segment_offset, position, first_offset, end_offset, len(data), len(name)
        )
        parts += (header, name, data)
    payload = b"".join(parts)

    fields = ROUND_FIELDS.pack(sequence, first_live, len(payload))
    start = ROUND_START.pack(journal_id, crc32c(payload, crc32c(fields)))
    padding = bytes(-(ROUND_HEADER_BYTES + len(payload)) % BLOCK_BYTES)
    return b"".join((start, fields, payload, padding))


def list_journals(files: Files, directory: str) -> list[str]:
    """Return the paths of the journals in a log directory. There are several if a replay could not finish."""
    return sorted(
        f"{directory}/{name}" for name, _ in files.listdir(directory) if JOURNAL_NAME.fullmatch(name)
    )


def read_journals(files: Files, paths: Iterable[str]) -> JournalContent:
    """Read the journals of one log directory. A link can outlive a journal, so several may have its entries."""
    by_link: dict[bytes, list[JournalEntry]] = {}
    damaged_rounds = 0
    for path in paths:
        live = _read_live_rounds(files, path)
        if live:
            damaged_rounds += live[-1].sequence - live[-1].first_live + 1 - len(live)
        for stored in live:
            for entry in _decode_entries(stored.payload):
                by_link.setdefault(entry.link_id, []).append(entry)

    for entries in by_link.values():
        entries.sort(key=lambda entry: entry.position)
    return JournalContent(by_link, damaged_rounds)


def _read_live_rounds(files: Files, path: str) -> list[StoredRound]:
    with closing(files.open(path, write=False)) as file:
        data = file.pread(file.size(), 0)
    journal_id = bytes.fromhex(path.rpartition("-")[2])
    rounds = sorted(_valid_rounds(memoryview(data), journal_id), key=lambda each: each.sequence)
    return [each for each in rounds if each.sequence >= rounds[-1].first_live]


def _valid_rounds(data: memoryview, journal_id: bytes) -> Iterator[StoredRound]:
    for position in range(0, len(data) - ROUND_HEADER_BYTES + 1, BLOCK_BYTES):
        stored_id, checksum = ROUND_START.unpack_from(data, position)
        if stored_id != journal_id:
            continue
        fields_position = position + ROUND_START.size
        sequence, first_live, size = ROUND_FIELDS.unpack_from(data, fields_position)
        checked = data[fields_position : position + ROUND_HEADER_BYTES + size]
        if crc32c(checked) == checksum:
            yield StoredRound(sequence, first_live, checked[ROUND_FIELDS.size :])


def _decode_entries(payload: memoryview) -> Iterator[JournalEntry]:
    start = 0
    while start < len(payload):
        link_id, segment_offset, position, first_offset, end_offset, size, name_size = (
            ENTRY_HEADER.unpack_from(payload, start)
        )
        name_start = start + ENTRY_HEADER.size
        data_start = name_start + name_size
        start = data_start + size
        name = str(payload[name_start:data_start], "utf-8")
        data = bytes(payload[data_start:start])
        yield JournalEntry(link_id, name, segment_offset, position, first_offset, end_offset, data)
