"""Compare record formats, compression codecs and the installed libraries for them, without a broker.

    python bench/records.py [--rounds 15] [--only codecs,formats]

Codecs: uncompressed MB/s for 16 KiB and 1 MiB of repetitive JSON. "holds a limit" says whether decompressing 64 MiB of
zeros respects a 1 MiB limit; "-" means that the library accepts no limit.

Formats: microseconds per record, in batches of 100 records of 100 bytes. PYKBROKER_PLAIN=1 disables the C extension.

Each figure is the best of all rounds.
"""

from __future__ import annotations

import argparse
import importlib
import json
import random
import time
import warnings
import zlib
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from wire.records.batch import Codec, read_header
from wire.records.compression import compress, decompress
from wire.records.convert import batch_to_messages, messages_to_batch
from wire.records.legacy import decompress_wrapper, read_messages, write_message
from wire.records.parsing import RawRecords, find_by_timestamp, summarize_records, validate_records
from wire.records.record import Record, build_batch, decompress_records, read_records

SIZES = (16 << 10, 1 << 20)
LIMIT = 1 << 20
BOMB = bytes(64 << 20)
COUNT = 100
LEGACY_CODECS = (Codec.NONE, Codec.GZIP, Codec.SNAPPY, Codec.LZ4)
RECORDS = [Record(i, 1_700_000_000_000 + i, b"k%d" % i, b"v" * 100) for i in range(COUNT)]

Pack = Callable[[bytes], Any]
Unpack = Callable[[bytes, int], Any]  # Takes the compressed data and the limit.


class Candidate(NamedTuple):
    """One library's implementation of a codec. `is_bounded` is true if it accepts a limit."""

    name: str
    pack: Pack
    unpack: Unpack
    is_bounded: bool = True


def min_seconds(run: Callable[[], Any], rounds: int) -> float:
    lowest = float("inf")
    for _ in range(rounds):
        start = time.perf_counter()
        run()
        lowest = min(lowest, time.perf_counter() - start)
    return lowest


# Codecs


def lines_of_json(size: int) -> bytes:
    rng = random.Random(1)
    words = [f"{rng.getrandbits(40):x}" for _ in range(500)]
    out = bytearray()
    while len(out) < size:
        event = {
            "id": rng.getrandbits(40),
            "user": rng.choice(words),
            "url": "/".join(rng.choices(words, k=3)),
        }
        out += json.dumps({**event, "event": rng.choice(["click", "view", "buy"]), "at": len(out)}).encode()
    return bytes(out[:size])


def ours(codec: Codec) -> Candidate:
    return Candidate(
        "wire.records.compression",
        lambda data: compress(codec, data),
        lambda packed, limit: decompress(codec, packed, limit),
    )


def zlib_like(name: str, module: Any, level: int) -> Candidate:
    def pack(data: bytes) -> bytes:
        packer = module.compressobj(level, zlib.DEFLATED, 31)
        packed: bytes = packer.compress(data) + packer.flush()
        return packed

    return Candidate(
        f"{name}, level {level}",
        pack,
        lambda packed, limit: module.decompressobj(31).decompress(packed, limit),
    )


def gzip_candidates() -> Iterator[Candidate]:
    yield zlib_like("zlib", zlib, 1)
    yield zlib_like("zlib", zlib, 6)
    yield zlib_like("isal", importlib.import_module("isal.isal_zlib"), 2)


def zlib_ng_candidates() -> Iterator[Candidate]:
    yield zlib_like("zlib-ng", importlib.import_module("zlib_ng.zlib_ng"), 6)


def cramjam_candidates(codec: str) -> Iterator[Candidate]:
    module = getattr(importlib.import_module("cramjam"), codec)
    name = f"cramjam.{codec}"
    if codec == "snappy":
        yield Candidate(
            name + ", raw", module.compress_raw, lambda packed, limit: module.decompress_raw(packed), False
        )
    else:
        yield Candidate(name, module.compress, lambda packed, limit: module.decompress(packed), False)


def python_snappy_candidates() -> Iterator[Candidate]:
    module = importlib.import_module("snappy")
    yield Candidate(
        "python-snappy, raw", module.compress, lambda packed, limit: module.decompress(packed), False
    )


def lz4_candidates() -> Iterator[Candidate]:
    module = importlib.import_module("lz4.frame")

    def with_level(level: int) -> Candidate:
        options = {"compression_level": level, "block_size": module.BLOCKSIZE_MAX64KB, "block_linked": False}
        return Candidate(
            f"lz4.frame, level {level}",
            lambda data: module.compress(data, store_size=False, **options),
            lambda packed, limit: module.LZ4FrameDecompressor().decompress(packed, max_length=limit),
        )

    yield from map(with_level, (0, 3, 9))


def stdlib_zstd_candidates() -> Iterator[Candidate]:
    try:
        module = importlib.import_module("compression.zstd")
    except ImportError:
        module = importlib.import_module("backports.zstd")
    yield Candidate(
        module.__name__,
        lambda data: module.compress(data, 3),
        lambda packed, limit: module.ZstdDecompressor().decompress(packed, limit),
    )


def zstandard_candidates() -> Iterator[Candidate]:
    module = importlib.import_module("zstandard")
    pack = module.ZstdCompressor(level=3).compress
    unpacker = module.ZstdDecompressor()
    yield Candidate(
        "zstandard", pack, lambda packed, limit: unpacker.decompress(packed, max_output_size=limit)
    )
    yield Candidate(
        "zstandard, stream_reader", pack, lambda packed, limit: unpacker.stream_reader(packed).read(limit)
    )


CANDIDATES: dict[Codec, list[Callable[[], Iterator[Candidate]]]] = {
    Codec.GZIP: [gzip_candidates, zlib_ng_candidates, lambda: cramjam_candidates("gzip")],
    Codec.SNAPPY: [lambda: cramjam_candidates("snappy"), python_snappy_candidates],
    Codec.LZ4: [lz4_candidates, lambda: cramjam_candidates("lz4")],
    Codec.ZSTD: [stdlib_zstd_candidates, zstandard_candidates, lambda: cramjam_candidates("zstd")],
}


def installed(codec: Codec) -> Iterator[Candidate]:
    yield ours(codec)
    for source in CANDIDATES[codec]:
        try:
            yield from source()
        except ImportError:
            continue


def respects_limit(candidate: Candidate) -> str:
    """Report whether decompression respects the limit, even if the frame declares a larger size."""
    if not candidate.is_bounded:
        return "-"
    packed = bytes(candidate.pack(BOMB))
    try:
        return "yes" if len(candidate.unpack(packed, LIMIT)) <= LIMIT else "no"
    except Exception:
        return "yes"  # It rejected the input.


def show_codecs(rounds: int) -> None:
    print(
        "| codec | by | holds a limit | 16 KiB: pack, unpack MB/s | ratio | 1 MiB: pack, unpack MB/s | ratio |"
    )
    print("|---|---|---|---|---|---|---|")
    for codec in CANDIDATES:
        for candidate in installed(codec):
            cells = [codec.name.lower(), candidate.name, respects_limit(candidate)]
            for size in SIZES:
                cells += measure_codec(candidate, lines_of_json(size), rounds)
            print("|", " | ".join(cells), "|")


def measure_codec(candidate: Candidate, data: bytes, rounds: int) -> list[str]:
    """Return the cells for both speeds and the compression ratio."""
    size = len(data)
    packed = bytes(candidate.pack(data))
    assert bytes(candidate.unpack(packed, size)) == data
    runs = (lambda: candidate.pack(data), lambda: candidate.unpack(packed, size))
    speeds = ", ".join(f"{size / min_seconds(run, rounds) / 1e6:,.0f}" for run in runs)
    return [speeds, f"{size / len(packed):.2f}"]


# Formats


def message_set(magic: int) -> bytes:
    out = bytearray()
    for offset, timestamp, key, value, _ in RECORDS:
        write_message(out, magic, offset, timestamp, key, value)
    return bytes(out)


class Format(NamedTuple):
    name: str
    write: Callable[[], Any] | None
    read: Callable[[], Any]


def our_batches(codec: Codec) -> Format:
    batch = build_batch(RECORDS, codec=codec)
    return Format(
        f"v2, {codec.name.lower()}", lambda: build_batch(RECORDS, codec=codec), lambda: read_records(batch)
    )


def our_scans() -> Iterator[Format]:
    """Yield the loops that scan records without decoding them."""
    batch = build_batch(RECORDS)
    header = read_header(batch)
    data = decompress_records(batch, header)
    yield Format("v2, validate", None, lambda: validate_records(data, COUNT))
    yield Format("v2, validate for a compacted topic", None, lambda: summarize_records(data, header))
    yield Format("v2, scan for compaction", None, lambda: list(RawRecords(data, header)))
    yield Format("v2, search by timestamp", None, lambda: find_by_timestamp(data, header, 0, None))


def our_messages(magic: int) -> Format:
    data = message_set(magic)
    return Format(f"v{magic}", lambda: message_set(magic), lambda: list(read_messages(data)))


def our_wrappers(magic: int, codec: Codec) -> Format:
    batch = build_batch(RECORDS, codec=codec)
    wrapper = next(read_messages(batch_to_messages(batch, read_header(batch), 0, magic)))
    return Format(f"v{magic}, {codec.name.lower()}", None, lambda: list(decompress_wrapper(wrapper)))


def our_conversion(magic: int, codec: Codec) -> Format:
    batch = build_batch(RECORDS, codec=codec)
    header = read_header(batch)
    data = batch_to_messages(batch, header, 0, magic)
    return Format(
        f"v{magic}, {codec.name.lower()}: from v2, to v2",
        lambda: batch_to_messages(batch, header, 0, magic),
        lambda: messages_to_batch(read_messages(data)),
    )


def our_formats() -> Iterator[Format]:
    yield from map(our_batches, Codec)
    yield from our_scans()
    for magic in (0, 1):
        yield our_messages(magic)
        for codec in LEGACY_CODECS[1:]:
            yield our_wrappers(magic, codec)
        for codec in LEGACY_CODECS:
            yield our_conversion(magic, codec)


def formats_of(library: str, is_transactional: Any) -> Iterator[Format]:
    """Yield the formats of aiokafka (compiled) or kafka-python (pure Python)."""
    with warnings.catch_warnings(action="ignore"):
        default_records = importlib.import_module(f"{library}.record.default_records")
        memory_records = importlib.import_module(f"{library}.record.memory_records")

    def write() -> bytes:
        builder = default_records.DefaultRecordBatchBuilder(2, 0, is_transactional, -1, -1, -1, 1 << 20)
        for offset, timestamp, key, value, _ in RECORDS:
            builder.append(offset, timestamp, key, value, [])
        return bytes(builder.build())

    def read(data: bytes) -> list[Any]:
        batches = memory_records.MemoryRecords(data)
        records = []
        while (batch := batches.next_batch()) is not None:
            records += [(each.offset, each.timestamp, each.key, each.value) for each in batch]
        return records

    batch, messages = build_batch(RECORDS), message_set(1)
    assert len(read(batch)) == len(read(messages)) == COUNT
    yield Format(f"v2, none, {library}", write, lambda: read(batch))
    yield Format(f"v1, {library}", None, lambda: read(messages))


def show_formats(rounds: int) -> None:
    print("| format | write us/record | read us/record |")
    print("|---|---|---|")
    for name, write, read in (*our_formats(), *formats_of("aiokafka", 0), *formats_of("kafka", False)):
        cells = [
            "" if run is None else f"{min_seconds(run, rounds) / COUNT * 1e6:.2f}" for run in (write, read)
        ]
        print("|", " | ".join([name, *cells]), "|")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--only", default="codecs,formats")
    arguments = parser.parse_args()
    if "codecs" in arguments.only:
        show_codecs(arguments.rounds)
        print()
    if "formats" in arguments.only:
        show_formats(arguments.rounds)


if __name__ == "__main__":
    main()
