from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pykbroker.base.text.terminal import decode_for_display
from pykbroker.cli.common.options import flag, one_of, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.index_dump import base_offset, index_lines
from pykbroker.cli.kafka_scripts.script import ignored_options, script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.internal_records import dump_key_and_value
from pykbroker.tools.client.record_files.segment_files import stored_batches
from wire.errors import WireError
from wire.records.batch import (
    DELETE_HORIZON_BIT,
    BatchHeader,
    advance_sequence,
    compute_crc,
    read_header,
    require_v2,
)
from wire.records.compression import MAX_LIMIT
from wire.records.markers import read_marker
from wire.records.record import Record, read_records

DECODERS = {"StringDecoder": None, "DefaultDecoder": None, "IntegerDecoder": 4, "LongDecoder": 8}
"""Kafka's decoder classes, with the size of the integer that each reads, or None for text."""

NO_JAVA = "Java classes cannot be loaded; use one of {}"
NO_TIERS = "tiered storage is not supported"
NO_METADATA_LOG = "pykbroker has no KRaft metadata log; use Kafka's own script to read one"


@script(
    "pykbroker kafka-dump-log --files pykbroker-data/log/orders-0/00000000000000000000.log --print-data-log",
    "pykbroker kafka-dump-log --files 00000000000000000000.index,00000000000000000000.timeindex",
)
@ignored_options("--max-message-size")
@ignored_options(flags=["--cluster-metadata-decoder"], reason=NO_METADATA_LOG, is_rejected=True)
@ignored_options(flags=["--remote-log-metadata-decoder"], reason=NO_TIERS, is_rejected=True)
def kafka_dump_log(
    files: str = option("FILE,...", "Segments, indexes and producer snapshots."),
    with_content: bool = flag("Also print records, with their keys and values.", "--print-data-log"),
    with_records: bool = flag("Also print records, without keys and values.", "--deep-iteration"),
    only_content: bool = flag("Print only the key and value of each record.", "--skip-record-metadata"),
    max_bytes: int | None = option("N", "Stop after this many bytes of a segment. [no limit]", minimum=0),
    topic: str | None = one_of(
        option("--offsets-decoder", "Decode records of __consumer_offsets.", flag_value="offsets"),
        option(
            "--transaction-log-decoder", "Decode records of __transaction_state.", flag_value="transactions"
        ),
        option(
            "--share-group-state-decoder", "Decode records of __share_group_state.", flag_value="share states"
        ),
    ),
    key_class: str | None = option(
        "--key-decoder-class CLASS", "IntegerDecoder or LongDecoder for numeric keys."
    ),
    value_class: str | None = option("--value-decoder-class CLASS", "The same for values."),
    sanity_check: bool = flag("Only check that an index is well-formed.", "--index-sanity-check"),
    verify_only: bool = flag("Only check that an index matches its segment.", "--verify-index-only"),
) -> None:
    """Print the contents of segments and indexes."""
    widths = (
        number_width("--key-decoder-class", key_class),
        number_width("--value-decoder-class", value_class),
    )
    with_content = with_content or topic is not None or key_class is not None or value_class is not None
    dump_options = DumpOptions(with_content, with_records or with_content, only_content, topic, widths)
    problems = []
    for path in filter(None, map(str.strip, files.split(","))):
        print_lines(f"Dumping {path}")
        try:
            if path.endswith(".log"):
                print_lines(f"Log starting offset: {base_offset(path)}")
                dump(path, dump_options, max_bytes)
            elif path.endswith((".index", ".timeindex", ".txnindex", ".snapshot")):
                for line in index_lines(path, sanity_check, verify_only):
                    print_lines(line)
            else:
                print_lines(f"Ignoring unknown file {path}")
                problems.append(
                    f"{path}: its name does not end with .log, .index, .timeindex, .txnindex or .snapshot"
                )
        except OSError as error:
            problems.append(f"{path}: {error.strerror}")
        except CommandError as error:
            problems.append(str(error))
    if problems:
        raise CommandError("; ".join(problems))


def number_width(option: str, decoder: str | None) -> int | None:
    """Return the size of the integers that a decoder reads, or None for text."""
    name = (decoder or "StringDecoder").rpartition(".")[2]
    if name not in DECODERS:
        raise CommandError(f"{option} {decoder}: {NO_JAVA.format(', '.join(DECODERS))}")
    return DECODERS[name]


class DumpOptions(NamedTuple):
    """What to print for each record.

    Attributes:
        topic: The internal topic whose record formats to decode (tools/client/internal_records.py).
        widths: The sizes of integer keys and of integer values. None means text.
    """

    with_content: bool
    with_records: bool
    only_content: bool
    topic: str | None
    widths: tuple[int | None, int | None]


def dump(path: str, dump_options: DumpOptions, max_bytes: int | None) -> None:
    """Print all batches of a segment, and then raise CommandError if one of them is corrupt."""
    position, last, gaps = 0, -1, []
    corrupt_positions = []
    for batch in stored_batches(path):
        if max_bytes is not None and position >= max_bytes:
            break
        try:
            require_v2(batch, 0, len(batch))
            header = read_header(batch)
            is_valid = compute_crc(batch, 0, len(batch)) == header.crc
            print_lines(batch_line(header, position, is_valid))
            if not is_valid:
                corrupt_positions.append(position)
            elif dump_options.with_records:
                for index, record in enumerate(read_records(batch, header, limit=MAX_LIMIT)):
                    if last not in (-1, record.offset - 1):
                        gaps.append(f"  {last} is followed by {record.offset}")
                    last = record.offset
                    if dump_options.only_content and header.is_control:
                        continue
                    parts = [] if dump_options.only_content else list(metadata_fields(record, header, index))
                    parts += (
                        content_fields(record, dump_options)
                        if dump_options.with_content and not header.is_control
                        else []
                    )
                    print_lines(f"| {' '.join(parts)}")
        except WireError as error:
            raise CommandError(f"{path}: the batch at byte {position}: {error}") from error
        position += len(batch)
    if gaps:
        print_lines(f"Non-consecutive offsets in {path}")
        print_lines("\n".join(gaps))
    if corrupt_positions:
        first, *others = corrupt_positions
        more = f", and so do {len(others)} more" if others else ""
        raise CommandError(f"{path}: the batch at byte {first} has a wrong checksum{more}")


def batch_line(header: BatchHeader, position: int, is_valid: bool) -> str:
    has_horizon = header.attributes & DELETE_HORIZON_BIT
    fields = {
        "baseOffset": header.base_offset,
        "lastOffset": header.last_offset,
        "count": header.count,
        "baseSequence": header.base_sequence,
        "lastSequence": header.last_sequence,
        "producerId": header.producer_id,
        "producerEpoch": header.producer_epoch,
        "partitionLeaderEpoch": header.partition_leader_epoch,
        "isTransactional": header.is_transactional,
        "isControl": header.is_control,
        "deleteHorizonMs": f"OptionalLong[{header.base_timestamp}]" if has_horizon else "OptionalLong.empty",
        "position": position,
        time_type(header): header.max_timestamp,
        "size": header.size,
        "magic": header.magic,
        "compresscodec": header.codec.name.lower(),
        "crc": header.crc,
        "isvalid": is_valid,
    }
    return " ".join(
        f"{name}: {str(value).lower() if isinstance(value, bool) else value}"
        for name, value in fields.items()
    )


def time_type(header: BatchHeader) -> str:
    return "LogAppendTime" if header.is_log_append_time else "CreateTime"


def metadata_fields(record: Record, header: BatchHeader, index: int) -> Iterator[str]:
    """Yield the metadata fields of the record at `index` in its batch."""
    sequence = advance_sequence(header.base_sequence, index) if header.base_sequence >= 0 else -1
    yield f"offset: {record.offset} {time_type(header)}: {record.timestamp}"
    yield f"keySize: {size_of(record.key)} valueSize: {size_of(record.value)} sequence: {sequence}"
    yield f"headerKeys: [{','.join(name for name, _ in record.headers)}]"
    marker = read_marker(record) if header.is_control else None
    if marker is not None:
        kind = "COMMIT" if marker.committed else "ABORT"
        yield f"endTxnMarker: {kind} coordinatorEpoch: {marker.coordinator_epoch}"


def content_fields(record: Record, dump_options: DumpOptions) -> Iterator[str]:
    if dump_options.topic is not None and record.key is not None:
        key, value = dump_key_and_value(dump_options.topic, record.key, record.value)
        yield f"key: {key}"
        yield f"payload: {value}"
        return
    for name, data, width in (
        ("key", record.key, dump_options.widths[0]),
        ("payload", record.value, dump_options.widths[1]),
    ):
        if data is not None:
            is_number = width is not None and len(data) == width
            yield f"{name}: {int.from_bytes(data, 'big', signed=True) if is_number else decode_for_display(data)}"


def size_of(data: bytes | None) -> int:
    return -1 if data is None else len(data)
