"""The tagged field with planned leader changes."""

import pytest

from pykbroker.errors import ApiError
from pykbroker.server.peers.planned_change_tag import TAG, PlannedChange, planned_change_tag, tagged_changes
from wire.errors import ErrorCode

CHANGES = [PlannedChange(b"\x01" * 16, 7, 4, 2), PlannedChange(b"\x02" * 16, 0, 0, 1001)]


def test_changes_are_read_as_they_were_written():
    assert tagged_changes(planned_change_tag(CHANGES)) == CHANGES


@pytest.mark.parametrize("tags", [None, {}, {TAG + 1: b"x"}])
def test_message_without_the_field_has_no_changes(tags):
    assert tagged_changes(tags) == []


def test_truncated_field_is_rejected():
    with pytest.raises(ApiError) as rejected:
        tagged_changes({TAG: planned_change_tag(CHANGES)[TAG][:-1]})
    assert rejected.value.code is ErrorCode.INVALID_REQUEST
