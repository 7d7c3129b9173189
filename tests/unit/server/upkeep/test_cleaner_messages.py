"""A compaction pass and its results reach the other process unchanged."""

import errno
import sys

import pytest

from pykbroker.log.compaction.compaction_pass import DamagedSegmentError, PassInput, PassSummary
from pykbroker.log.compaction.decisions import PassSettings, SealedSegment, UncleanableError
from pykbroker.log.segments.index import AbortedTransaction
from pykbroker.log.segments.segment_swap import CleanedSegment
from pykbroker.server.upkeep.cleaner import messages

PATH = "/caf\udce9\n/t-0"


def test_task_keeps_its_values_and_types():
    task = PassInput(
        directory=PATH,
        suffix=".tmp",
        sources=[SealedSegment(0, 1, 2, 3, -1)],
        first_dirty=1,
        settings=PassSettings(1, 2, 3, 2**63 - 1),
        last_offsets={7: 1},
        epochs={8: 2},
        aborted=[AbortedTransaction(7, 0, 1, 2)],
        snapshot_paths={1: PATH},
        budget=100,
        now_ms=5,
        all_in_sync=False,
    )
    (line,) = messages.encode_task(task, sys.float_info.max).splitlines()
    assert repr(messages.decode_task(line)) == repr((task, sys.float_info.max))


@pytest.mark.parametrize(
    "result",
    [
        CleanedSegment([0, 5], 100, ".tmp"),
        PassSummary(1, 2, 3, 4),
        OSError(errno.ENOSPC, "No space left on device"),
        OSError(errno.ENOENT, "No such file", PATH),
        DamagedSegmentError("no valid batch", 3),
        UncleanableError("unreadable"),
    ],
)
def test_result_keeps_its_type_and_text(result):
    decoded = messages.decode_result(messages.encode_result(result).encode())
    assert (type(decoded), str(decoded)) == (type(result), str(result))
