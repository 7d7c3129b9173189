"""The shorter loop for batches without attributes returns what the general one does."""

import pytest

from wire.records.batch import TRANSACTIONAL_BIT, Codec, InvalidRecord
from wire.records.record import Record, build_batch
from wire.records.visible import merged_visible_batches, next_fetch_offset


def batch(offset, **options):
    return build_batch([Record(0, 1000, None, b"%d" % offset)], base_offset=offset, **options)


def offsets(batches):
    return [[record.offset for record in each.records] for each in batches]


def test_only_the_leading_plain_batches_are_merged():
    aborted = batch(3, attributes=TRANSACTIONAL_BIT, producer_id=7)
    data = batch(0) + batch(1) + batch(2, codec=Codec.GZIP) + aborted + batch(4)
    assert offsets(merged_visible_batches(data, [(7, 3)])) == [[0, 1], [2], [4]]


@pytest.mark.parametrize("missing_bytes", [1, 10, 60])
def test_incomplete_last_batch_is_ignored(missing_bytes):
    data = batch(0) + batch(1)[:-missing_bytes]
    assert offsets(merged_visible_batches(data)) == [[0]]
    assert next_fetch_offset(data) == 1


def test_invalid_batch_fails_after_the_earlier_records():
    invalid = bytearray(batch(1))
    invalid[60] = 2  # the record count
    batches = merged_visible_batches(batch(0) + invalid)
    assert offsets([next(batches)]) == [[0]]
    with pytest.raises(InvalidRecord):
        next(batches)
