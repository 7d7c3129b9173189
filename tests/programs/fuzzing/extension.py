"""Differential fuzzing of wire/records: the C extension against the same source as plain Python.

    python -m tests.programs.fuzzing.extension --cases 100000 --seed 7
    python -m tests.programs.fuzzing.extension --sanitize     # with ASan and UBSan (Linux, GCC)

Each case is a few records in which any varint may be at the edge of a C type, overlong or wrong. Every function must return
the same value or raise InvalidRecord with the same message in both implementations.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from array import array
from collections.abc import Callable
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from types import ModuleType, SimpleNamespace
from unittest.mock import patch

from pykbroker.base.installation import compiling
from tests.support.wire.frame_mutations import mutate_frame
from wire.records import key_offsets, parsing
from wire.records.batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    TIMESTAMP_TYPE_BIT,
    BatchHeader,
    InvalidRecord,
    pack_header,
)
from wire.records.retain import KeptRecords

SANITIZER_FLAGS = ("-O1", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all")
RAW_EDGES = [
    (1 << bits) + step for bits in (7, 14, 28, 31, 32, 33, 35, 62, 63, 64, 70) for step in (-2, -1, 0, 1)
]
INT64_EDGES = (0, 0, 1000, -1, 2**63 - 1, -(2**63))
SIZES = (0, 0, 1, 5, 63, 64, 200)
LARGE_SIZES = (8191, 8192, 40_000)
COMPACTION_INTERVAL = 5  # Creating the key maps takes longer than the rest of a case.


def combined(parser: ModuleType, key_map: ModuleType) -> SimpleNamespace:
    """Return the names of both modules of the extension."""
    return SimpleNamespace(**vars(key_map) | vars(parser), key_offsets=key_map)


def load(directory: Path, pattern: str) -> SimpleNamespace:
    """Import the sources or an extension from `directory`, whichever of them the package itself uses."""
    modules = []
    with patch.dict(sys.modules):
        for name in ("parsing", "key_offsets"):
            (path,) = directory.glob(name + pattern)
            spec = spec_from_file_location(f"wire.records.{name}", path)
            module = module_from_spec(spec)
            sys.modules[spec.name] = module
            spec.loader.exec_module(module)
            modules.append(module)
    return combined(*modules)


PLAIN = load(compiling.PACKAGE, ".py")
INSTALLED = combined(parsing, key_offsets)


def random_records(rng: Random) -> tuple[bytes, int]:
    """Return encoded records and a count that is usually theirs."""
    hostility = rng.choice((0, 0.02, 0.1))

    def varint(value: int, chance: float = 0) -> bytes:
        raw = (value << 1) ^ (value >> 63)
        if rng.random() < hostility + chance:
            raw = rng.choice((rng.choice(RAW_EDGES), rng.getrandbits(rng.randint(1, 70)), raw + 1, raw + 2))
        groups = [raw >> shift & 0x7F for shift in range(0, raw.bit_length() or 1, 7)]
        if rng.random() < hostility:
            groups += [0] * rng.randint(1, 10)
        return bytes([group | 0x80 for group in groups[:-1]] + groups[-1:])

    def field(null_chance: float) -> bytes:
        if rng.random() < null_chance:
            return varint(-1)
        size = rng.choice(LARGE_SIZES if rng.random() < 0.005 else SIZES)
        return varint(size) + rng.randbytes(size)

    count = rng.randint(0, 5)
    data = b""
    for index in range(count):
        headers = rng.choice((0, 0, 1, 3, 70 if rng.random() < 0.05 else 0))
        body = b"\0" + varint(rng.randint(-3, 9000), 0.2) + varint(index, 0.05) + field(0.3) + field(0.2)
        body += varint(headers) + b"".join(field(hostility) + field(0.2) for _ in range(headers))
        data += varint(len(body)) + body
    if rng.random() < 0.2:
        data = mutate_frame(data, rng, [data])
    if rng.random() < 0.05:
        count = rng.choice((count - 1, count + 1, 2**31 - 1, -(2**31)))
    return data, count


def random_chunk(rng: Random, data: bytes, header: BatchHeader) -> bytes:
    """Return three batches with the records `data`, whose headers may be wrong."""
    chunk = b""
    for base_offset in (0, 10, 20):
        fields = {"base_offset": base_offset, "batch_length": HEADER_SIZE - LOG_OVERHEAD + len(data)}
        if rng.random() < 0.2:
            name = rng.choice(("batch_length", "last_offset_delta", "count"))
            fields[name] = rng.choice((0, -1, -12, 49, 50, 2000, 2**31 - 1, -(2**31)))
        if rng.random() < 0.1:
            fields["base_offset"] = rng.choice(INT64_EDGES)
        chunk += pack_header(header._replace(**fields), [data]) + data
    return mutate_frame(chunk, rng, [chunk]) if rng.random() < 0.2 else chunk


def small_batches(module: SimpleNamespace, chunk: bytes) -> object:
    """Return how far both loops over small batches advance."""
    keys = module.KeyOffsets()
    added = module.SmallBatches(chunk, 0, 0, 2**62)
    added.add_keys(keys, 0, 1000)
    skipped = module.SmallBatches(chunk, 0, 0, 2**62)
    skipped.skip_superseded(keys, added.next_offset, {})
    return keys.size, added.position, added.next_offset, skipped.position, skipped.next_offset


def outcome(function: Callable[[], object]) -> object:
    try:
        return function()
    except InvalidRecord as error:
        return str(error)


def with_bytes(kept: KeptRecords, data: bytes) -> object:
    return kept._replace(spans=b"".join(data[start:end] for start, end in kept.spans))


def compacted(module: SimpleNamespace, data: bytes, header: BatchHeader) -> object:
    """Return the records that their own key map keeps. A dict must agree with the map."""
    keys = module.KeyOffsets()
    try:
        keys.add_records(data, header, 1)
    except OverflowError:
        return "an offset has more than 64 bits"
    records = [record for record in module.RawRecords(data, header) if record.key is not None]
    offsets = {record.key: record.offset for record in records if record.offset >= 1}
    latest = [record for record in records if offsets.get(record.key, -1) <= record.offset]
    case = f"records {data.hex()} with {header}"
    size = sum(len(key) + module.KEY_OVERHEAD_BYTES for key in offsets)
    assert (keys.count, keys.size) == (len(offsets), size), case
    found = []
    for keeps_tombstones in (True, False):
        kept = keys.latest_records(data, header, keeps_tombstones)
        expected = KeptRecords.of([each for each in latest if keeps_tombstones or not each.is_tombstone])
        assert with_bytes(kept, data) == with_bytes(expected, data), case
        found.append(kept)
    return found


def compaction_outcomes(
    module: SimpleNamespace, data: bytes, header: BatchHeader, chunk: bytes
) -> list[object]:
    return [
        outcome(lambda: compacted(module, data, header)),
        outcome(lambda: module.KeyOffsets().latest_records(data, header, True)),
        small_batches(module, chunk),
    ]


def outcomes(module: SimpleNamespace, data: bytes, header: BatchHeader, time_ms: int) -> dict[str, object]:
    decoded: list[object] = []
    exact = array("B", data)  # A trailing NUL would hide an overread from AddressSanitizer.
    return {
        "validate": outcome(lambda: module.validate_records(exact, header.count)),
        "summarize": outcome(lambda: module.summarize_records(data, header)),
        "decode": (outcome(lambda: module.decode_records(data, header, decoded.append)), decoded),
        "raw": outcome(lambda: list(module.RawRecords(data, header))),
        "first": outcome(lambda: module.find_by_timestamp(data, header, 1, time_ms)),
        "latest": outcome(lambda: module.find_by_timestamp(data, header, 1, None)),
    }


def fuzz(module: SimpleNamespace, seed: int, cases: int) -> int:
    """Compare `module` with plain Python, and the two parsers with each other. Return how many cases were well-formed."""
    rng = Random(seed)
    valid = 0
    for number in range(cases):
        data, count = random_records(rng)
        base_offset, base_ms, time_ms = rng.choices(INT64_EDGES, k=3)
        attributes = rng.choice((0, 0, TIMESTAMP_TYPE_BIT))
        header = BatchHeader(base_offset, 0, 0, 2, 0, attributes, 0, base_ms, 77, -1, -1, -1, count)
        expected = outcomes(PLAIN, data, header, time_ms)
        found = outcomes(module, data, header, time_ms)
        case = f"records {data.hex()} with {header} and timestamp {time_ms}"
        assert found == expected, f"{case}:\nextension    {found}\nplain Python {expected}"
        if number % COMPACTION_INTERVAL == 0:
            inputs = data, header, random_chunk(rng, data, header)
            assert compaction_outcomes(module, *inputs) == compaction_outcomes(PLAIN, *inputs), inputs
        max_delta, summary = expected["validate"], expected["summarize"]
        if isinstance(summary, str):
            assert max_delta == summary, f"{case}: {expected}"
            continue
        valid += 1
        if max_delta is not None:
            assert isinstance(summary, PLAIN.RecordSummary)
            assert summary.has_consecutive_offsets, f"{case}: {expected}"
            assert max_delta == summary.max_timestamp - base_ms, f"{case}: {expected}"
    return valid


def run_sanitized(seed: int, cases: int) -> int:
    """Build an instrumented extension and fuzz it in a process that has the sanitizer's runtime loaded first."""
    with TemporaryDirectory() as scratch:
        extension = compiling.build_extension(Path(scratch), flags=SANITIZER_FLAGS)
        find_runtime = [*(compiling.c_compiler() or ["cc"]), "-print-file-name=libasan.so"]
        environ = os.environ | {
            "LD_PRELOAD": subprocess.check_output(find_runtime, text=True).strip(),
            "ASAN_OPTIONS": "detect_leaks=0",  # CPython does not free everything at exit.
            "PYTHONMALLOC": "malloc",
            "PYKBROKER_PLAIN": "1",
        }
        arguments = [f"--seed={seed}", f"--cases={cases}", f"--extension={extension}"]
        return subprocess.call(
            [sys.executable, "-m", "tests.programs.fuzzing.extension", *arguments], env=environ
        )


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--cases", type=int, default=20_000)
    parser.add_argument("--sanitize", action="store_true", help="build the extension with sanitizers first")
    parser.add_argument(
        "--extension", type=Path, help="fuzz this directory instead of the installed extension"
    )
    arguments = parser.parse_args()
    if arguments.sanitize:
        return run_sanitized(arguments.seed, arguments.cases)
    module = INSTALLED if arguments.extension is None else load(arguments.extension, ".*so")
    if not module.IS_COMPILED:
        parser.error("there is no C extension to compare; run `pykbroker compile`")
    valid = fuzz(module, arguments.seed, arguments.cases)
    print(
        f"The extension and plain Python agree on {arguments.cases} cases, of which {valid} are well-formed."
    )
    return 0


if __name__ == "__main__":
    sys.exit(main())
