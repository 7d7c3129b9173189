"""Unit tests of comparison, masks, ID translation, recordings and the request generator."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.programs.differential.compare import MISSING, Difference, compare
from tests.programs.differential.corpus import Exchange, Recording, load, load_all, save
from tests.programs.differential.fields import (
    Request,
    api_messages,
    build_request,
    from_plain,
    parse_request,
    to_plain,
)
from tests.programs.differential.findings import (
    REFERENCE_FAILURE,
    KnownDifference,
    findings,
    load_known,
    normalize,
)
from tests.programs.differential.generated import EXCLUDED_APIS, RequestGenerator
from tests.programs.differential.masks import masked_comparator
from tests.programs.differential.record import completed_exchanges
from tests.programs.differential.records import to_plain as batches
from tests.programs.differential.records import with_producer_ids
from tests.programs.differential.replay import CLOSED, TIMED_OUT
from tests.programs.differential.report import text, versions
from tests.programs.differential.translation import Translation
from tests.programs.differential.values import batch
from tests.support.paths import ROOT
from wire.records.batch import read_header, verify_crc
from wire.records.markers import EndMarker, build_marker

ALL_VERSIONS = {key: tuple(request.versions) for key, (request, _) in api_messages().items()}


# comparing


def test_lists_are_aligned_by_name() -> None:
    ours = {"topics": [{"name": "b", "error_code": 0}, {"name": "a", "error_code": 3}]}
    theirs = {"topics": [{"name": "a", "error_code": 0}, {"name": "b", "error_code": 0}]}
    assert compare(ours, theirs) == [Difference("topics[].error_code", "topics[a].error_code", 3, 0)]


def test_empty_key_identifies_an_element() -> None:
    assert compare({"rows": [{"key": "", "node_id": -1}]}, {"rows": [{"key": "", "node_id": 0}]}) == [
        Difference("rows[].node_id", "rows[].node_id", -1, 0)
    ]


def test_missing_elements_and_fields_are_differences() -> None:
    ours: dict[str, Any] = {"topics": [{"name": "a"}, {"name": "a"}]}
    theirs: dict[str, Any] = {"topics": [{"name": "a"}, {"name": "b"}], "extra": 1}
    assert compare(ours, theirs) == [
        Difference("topics[]", "topics[a]", {"name": "a"}, MISSING),
        Difference("topics[]", "topics[b]", MISSING, {"name": "b"}),
        Difference("extra", "extra", MISSING, 1),
    ]


def test_lists_without_names_keep_their_order() -> None:
    assert compare({"isr": [1, 2]}, {"isr": [2, 1]}) == [Difference("isr", "isr", [1, 2], [2, 1])]


@pytest.mark.parametrize(("ours", "theirs"), [(CLOSED, {"error_code": 0}), ({"error_code": 0}, CLOSED)])
def test_closed_connection_differs_from_a_response(ours: Any, theirs: Any) -> None:
    assert compare(ours, theirs) == [Difference("(response)", "(response)", ours, theirs)]


# masking


@pytest.mark.parametrize(
    ("api", "field", "ours", "theirs", "same"),
    [
        ("Metadata", "port", 1, 2, True),
        ("Metadata", "cluster_id", "a", "b", True),
        ("Metadata", "cluster_id", "a", None, False),
        ("Fetch", "session_id", 5, 9, True),
        ("Fetch", "session_id", 5, 0, False),
        ("Produce", "error_message", "why", None, True),
        ("Produce", "error_message", None, "why", False),
        ("Produce", "error_code", 1, 2, False),
        ("JoinGroup", "leader", "a", "b", True),
        ("Metadata", "leader", 1, 2, False),
        ("DescribeLogDirs", "log_dir", "/a", "/b", True),
        ("DescribeLogDirs", "log_dir", "/a", "", False),
    ],
)
def test_masks_accept_only_expected_differences(
    api: str, field: str, ours: Any, theirs: Any, same: bool
) -> None:
    assert (not compare({field: ours}, {field: theirs}, masked_comparator(api))) is same


def test_masked_field_must_be_present() -> None:
    assert compare({"port": 1}, {}, masked_comparator("Metadata"))


def test_known_differences_match_by_pattern() -> None:
    request = Request(3, 9, 1, None, {})
    entry = KnownDifference("Metadata", "topics[a*].error_code", reason="so", versions="9|10", ours="3")
    ours = {"topics": [{"name": "ab", "error_code": 3}, {"name": "b", "error_code": 3}]}
    theirs = {"topics": [{"name": "ab", "error_code": 0}, {"name": "b", "error_code": 0}]}
    first, second = findings(request, ours, theirs, "here", "4.3.1", [entry])
    assert (first.known, second.known, entry.uses) == (entry, None, 1)
    assert "topics[b].error_code" in text([first, second])
    assert "topics[ab]" not in text([first, second])


def test_known_patterns_can_be_a_list(tmp_path: Path) -> None:
    file = tmp_path / "known.toml"
    file.write_text('[[known]]\napi = "A"\nwhere = ["x[1]", "y"]\nreason = "so"\n')
    (entry,) = load_known(file)
    assert entry.where == "x[1]|y"


def test_reference_failure_excuses_only_the_failed_entry() -> None:
    request = Request(3, 9, 1, None, {})
    ours = {"topics": [{"name": "a", "error_code": 3, "n": 1}, {"name": "b", "error_code": 3}]}
    more = {"name": "c", "error_code": -1}
    theirs = {"topics": [{"name": "a", "error_code": -1, "n": 2}, {"name": "b", "error_code": 0}, more]}
    found = {row.where: row.known for row in findings(request, ours, theirs, "here", "4.3.1", [])}
    assert found == {
        "topics[a].error_code": REFERENCE_FAILURE,
        "topics[a].n": REFERENCE_FAILURE,
        "topics[b].error_code": None,
        "topics[c]": REFERENCE_FAILURE,
    }
    whole = findings(
        request, {"error_code": 0, "topics": []}, {"error_code": -1, "topics": None}, "", "4.3.1", []
    )
    assert [row.known for row in whole] == [REFERENCE_FAILURE, REFERENCE_FAILURE]
    assert [row.known for row in findings(request, ours, TIMED_OUT, "", "4.3.1", [])] == [REFERENCE_FAILURE]


def test_every_known_difference_has_a_reason_or_a_documented_entry() -> None:
    docs = (ROOT / "docs/reference/all-differences.md").read_text()
    for entry in load_known():
        assert bool(entry.reason) != bool(entry.difference), entry
        assert not entry.difference or f"| {entry.difference} |" in docs, entry


def test_entries_from_other_runs_are_ignored() -> None:
    response = {"topics": [{"name": "diff0000-a"}, {"name": "diffbeef-a"}, {"name": "other"}]}
    assert normalize(response) == {"topics": [{"name": "diff0000-a"}, {"name": "other"}]}


def test_entries_of_one_topic_are_merged() -> None:
    rows = [{"name": "a", "partitions": [{"partition_index": number}]} for number in (0, 1)]
    assert normalize({"topics": rows}) == {
        "topics": [{"name": "a", "partitions": [{"partition_index": 0}, {"partition_index": 1}]}]
    }


@pytest.mark.parametrize("inner", ["partitions", "results_by_partition", "partition_result"])
def test_topic_without_partitions_is_ignored(inner: str) -> None:
    row = {"topic": "a", inner: [{"partition_id": 0}]}
    assert normalize([row, {"topic": "b", inner: []}]) == [row]


# record batches


def test_marker_timestamp_is_ignored() -> None:
    one, later, aborts = (
        build_marker(EndMarker(end, 0), 5, 0, at) for end, at in ((True, 10), (True, 20), (False, 10))
    )
    assert batches(one) == batches(later) != batches(aborts)


def test_padding_after_message_sets_is_ignored() -> None:
    padding = b"\xff" * 8 + (61).to_bytes(4, "big") + bytes(30)
    messages = bytes(8) + (14).to_bytes(4, "big") + bytes(14)
    assert batches(messages + padding) == batches(messages) == messages
    assert batches(messages + b"\xff" * 8) == messages + b"\xff" * 8


def test_replacing_a_producer_id_updates_the_checksum() -> None:
    data = batch(2, producer_id=7, producer_epoch=0, base_sequence=0) + batch(1)
    changed = with_producer_ids(data, {7: 1000})
    header = read_header(changed)
    assert header.producer_id == 1000
    verify_crc(changed, header)
    first, second = batches(changed)
    assert (len(first["records"]), second["producer_id"], len(changed)) == (2, -1, len(data))
    assert with_producer_ids(data, {8: 1}) == data


def test_replacing_a_producer_id_keeps_an_invalid_checksum() -> None:
    data = batch(1, producer_id=7)
    broken = data[:-1] + bytes([data[-1] ^ 1])
    changed = with_producer_ids(broken, {7: 8})
    assert changed[17:21] == broken[17:21]


# translating


def test_topic_ids_are_paired_by_name_and_translated() -> None:
    side = Translation()
    recorded = {"topics": [{"name": "a", "topic_id": b"1" * 16}, {"name": "b", "topic_id": b"2" * 16}]}
    live = {"topics": [{"name": "b", "topic_id": b"8" * 16}, {"name": "a", "topic_id": b"9" * 16}]}
    side.learn(recorded, live)
    assert side.forward({"topics": [{"topic_id": b"2" * 16}]}) == {"topics": [{"topic_id": b"8" * 16}]}
    assert side.backward(live)["topics"][1]["topic_id"] == b"1" * 16


def test_last_unmatched_members_are_paired() -> None:
    """The leader's JoinGroup response lists the other member before that member's own response arrives."""
    side = Translation()
    recorded = {"members": [{"member_id": "a"}, {"member_id": "b"}], "member_id": "a"}
    side.learn(recorded, {"members": [{"member_id": "y"}, {"member_id": "x"}], "member_id": "x"})
    assert side.forward({"assignments": [{"member_id": "b"}, {"member_id": "a"}]}) == {
        "assignments": [{"member_id": "y"}, {"member_id": "x"}]
    }


def test_null_ids_are_not_paired() -> None:
    side = Translation()
    side.learn({"session_id": 0, "producer_id": 3}, {"session_id": 77, "producer_id": -1})
    assert side.forward({"session_id": 0, "producer_id": 3}) == {"session_id": 0, "producer_id": 3}


def test_broker_ids_in_resource_names_are_translated() -> None:
    side = Translation()
    side.learn({"brokers": [{"node_id": 0}]}, {"brokers": [{"node_id": 5}]})
    request = {
        "resources": [{"resource_type": 4, "resource_name": "0"}, {"resource_type": 2, "resource_name": "0"}]
    }
    assert [row["resource_name"] for row in side.forward(request)["resources"]] == ["5", "0"]


# recordings


def test_recording_survives_save_and_load(tmp_path: Any) -> None:
    exchanges = (
        Exchange(0, 1, b"\0\3\0\1" + b"x" * 99, b"\0\0\0\1"),
        Exchange(1, 2, b"\0\0\0\3" + b"y" * 7, None),
    )
    recording = Recording("name", {"client": "c"}, exchanges)
    assert load(save(recording, tmp_path)) == recording


def test_recorder_drops_repeated_api_versions_and_incomplete_exchanges() -> None:
    api_versions, other = b"\0\x12\0\0", b"\0\3\0\1"
    rows = [
        [0, 2, api_versions + b"\0\0\0\1", b"a"],
        [1, 3, api_versions + b"\0\0\0\2", b"a"],
        [1, 4, other + b"\0\0\0\3", b"m"],
        [1, None, other + b"\0\0\0\4", None],
    ]
    assert [(row.connection, row.sent_before_response) for row in completed_exchanges(rows)] == [
        (0, 1),
        (1, 2),
    ]


def test_recorded_requests_survive_parse_and_build() -> None:
    recordings = load_all()
    assert len(recordings) > 10
    for recording in recordings:
        for exchange in recording.exchanges:
            assert build_request(parse_request(exchange.request)) == exchange.request


# random requests


@pytest.mark.slower
def test_random_requests_are_valid_and_reproducible() -> None:
    """The generator covers the allowed APIs and versions even without any responses."""
    keys = set()
    for number in range(30):
        requests = list(RequestGenerator(5, number, ALL_VERSIONS).requests(60))
        assert requests == list(RequestGenerator(5, number, ALL_VERSIONS).requests(60))
        for request in requests:
            parsed = parse_request(build_request(request))
            assert (parsed.key, parsed.version) == (request.key, request.version)
            assert (
                to_plain(api_messages()[request.key][0], request.version, _to_struct(request)) == parsed.body
            )
            keys.add(request.key)
    assert len(keys) > 50
    assert not keys & EXCLUDED_APIS


def _to_struct(request: Request) -> Any:
    return from_plain(api_messages()[request.key][0], request.body)


def test_versions_are_formatted_as_ranges() -> None:
    assert versions([3, 0, 1, 1, 7]) == "0-1,3,7"
