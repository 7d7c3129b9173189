"""The messages between the broker and the child that runs a compaction pass, each as one line of JSON."""

from __future__ import annotations

import io
import json

from pykbroker.errors import StartError
from pykbroker.log.compaction.compaction_pass import DamagedSegmentError, PassInput, PassSummary
from pykbroker.log.compaction.decisions import PassSettings, SealedSegment, UncleanableError
from pykbroker.log.segments.index import AbortedTransaction
from pykbroker.log.segments.segment_swap import CleanedSegment

Result = CleanedSegment | PassSummary | OSError | UncleanableError | StartError


def encode_task(task: PassInput, bytes_per_second: float) -> bytes:
    line = io.StringIO()
    # `dumps` would hold the GIL throughout, and a log can have millions of aborted transactions.
    json.dump([task, bytes_per_second], line)
    return line.getvalue().encode() + b"\n"


def decode_task(line: bytes) -> tuple[PassInput, float]:
    fields, bytes_per_second = json.loads(line)
    raw = PassInput(*fields)  # Its tuples are still lists, and its keys are strings.
    task = raw._replace(
        sources=[SealedSegment(*each) for each in raw.sources],
        settings=PassSettings(*raw.settings),
        last_offsets={int(key): offset for key, offset in raw.last_offsets.items()},
        epochs={int(key): epoch for key, epoch in raw.epochs.items()},
        aborted=[AbortedTransaction(*each) for each in raw.aborted],
        snapshot_paths={int(key): path for key, path in raw.snapshot_paths.items()},
    )
    return task, bytes_per_second


def encode_result(result: Result) -> str:
    match result:
        case CleanedSegment():
            return json.dumps(["segment", *result])
        case PassSummary():
            return json.dumps(["summary", *result])
        case OSError():
            return json.dumps(["disk error", result.errno, result.strerror, result.filename])
        case DamagedSegmentError():
            return json.dumps(["damaged", str(result), result.offset])
    return json.dumps(["uncleanable", str(result)])


def decode_result(line: bytes) -> Result:
    """Raise ValueError if the line is no result."""
    match json.loads(line):
        case ["segment", bases, size, suffix]:
            return CleanedSegment(bases, size, suffix)
        case ["summary", end_offset, keys, bytes_read, bytes_written]:
            return PassSummary(end_offset, keys, bytes_read, bytes_written)
        case ["disk error", number, text, path]:
            return OSError(number, text, path)
        case ["damaged", text, offset]:
            return DamagedSegmentError(text, offset)
        case ["uncleanable", text]:
            return UncleanableError(text)
    raise ValueError("unknown message")
