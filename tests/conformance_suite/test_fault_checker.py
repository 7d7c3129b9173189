"""The checker of `--faults` finds each kind of anomaly in a history, and accepts every outcome that is unknown."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest

from pykbroker_conformance.faults.checker import RECREATED, check_events
from pykbroker_conformance.faults.history import Event, InvalidHistory, Op, Recorder
from pykbroker_conformance.faults.report import Report, as_html, as_json, as_junit, check_history, text_lines
from tests.support import chromium

T, COPY, R = "t-0", "copy-0", f"{RECREATED}-0"


def event(op: Op, place: str = T, **fields: object) -> Event:
    return Event(0.0, op, place=place, **{"client": "c", **fields})


def send(value: object, offset: int | None = None, **fields: object) -> list[Event]:
    """Return a send, and its acknowledgement if there is an offset."""
    sent = event(Op.SEND, value=str(value), **fields)
    return [sent] if offset is None else [sent, sent._replace(op=Op.ACK, offset=offset)]


def read(*records: tuple[int, object], **fields: object) -> list[Event]:
    return [event(Op.READ, offset=offset, value=str(value), **fields) for offset, value in records]


def final(*records: tuple[int, object], place: str = T) -> list[Event]:
    return [*(each._replace(op=Op.FINAL) for each in read(*records, place=place)), event(Op.END, place)]


def offsets(*steps: tuple[Op, int], **fields: object) -> list[Event]:
    return [event(op, offset=offset, group="g", **fields) for op, offset in steps]


def commit(offset: int, **fields: object) -> list[Event]:
    return offsets((Op.COMMIT, offset), (Op.COMMITTED, offset), **fields)


def fetch(offset: int) -> list[Event]:
    return offsets((Op.FETCH, -1), (Op.FETCHED, offset))


CREATE = [event(Op.CREATED, topic, note="delete") for topic in ("t", "copy", RECREATED)]
COMPACT = [event(Op.CREATED, "t", note="compact")]
RECREATE = [event(Op.SEALED, RECREATED), *final((0, 1), place=R), event(Op.CREATED, RECREATED)]
TWO = [*send(1, 0), *send(2, 1)]
TXN = [*send(1, 0, txn=9), *send(2, 1, txn=9)]
REQUESTED = [*TXN, event(Op.COMMIT_TXN, txn=9)]
BOTH = final((0, 1), (1, 2))

VALID = {
    "acknowledged and read": [TWO, read((0, 1), (1, 2)), BOTH],
    "unknown send is absent": [send(1), final()],
    "unknown send is present": [send(1), final((0, 1))],
    "acknowledged without an offset": [send(1, -1), final((5, 1))],
    "two producers interleave": [send(1, 1, client="a"), send(2, 0, client="b"), final((0, 2), (1, 1))],
    "unknown commit applied": [REQUESTED, BOTH],
    "unknown commit not applied": [REQUESTED, final()],
    "compacted": [COMPACT, send(1, 0, key="k"), send(2, 1, key="k"), read((0, 1)), final((1, 2))],
    "unknown offset commit applies late": [offsets((Op.COMMIT, 3)), commit(5), fetch(3)],
    "commit during a fetch": [commit(3), offsets((Op.FETCH, -1)), commit(5), offsets((Op.FETCHED, 3))],
    "deleted with its topic": [send(1, 0, place=R), RECREATE, final(place=R)],
    "retried into the new topic": [send(1, 0, place=R), send(2, place=R), RECREATE, final((0, 2), place=R)],
    "no final read": [TWO, read((0, 1))],
}

INVALID = [
    ("lost record", [TWO, final((0, 1))]),
    ("lost record", [REQUESTED, [event(Op.TXN_COMMITTED, txn=9)], final()]),
    ("lost record", [COMPACT, send(1, 0, key="k"), send(2, 1, key="k", txn=9), final()]),
    ("lost record", [COMPACT, send(1, 0, key="k"), send(2, 1, key="k"), final((0, 1))]),
    ("lost record", [send(1, 0, place=R), RECREATE, send(2, 0, place=R), final(place=R)]),
    ("duplicated record", [send(1, 0), final((0, 1), (1, 1))]),
    ("duplicated record", [TWO, final((0, 1), (1, 2), (2, 1), (3, 2))]),
    ("reordered record", [send(1), send(2), final((0, 2), (1, 1))]),
    ("aborted read", [TXN, [event(Op.ABORT_TXN, txn=9)], BOTH]),
    ("uncommitted read", [TXN, read((0, 1)), [event(Op.COMMIT_TXN, txn=9)], BOTH]),
    ("uncommitted read", [send(1), read((0, 1)), final()]),
    ("torn transaction", [REQUESTED, final((0, 1))]),
    ("two values at one offset", [send(1), send(2), read((0, 1)), final((0, 2))]),
    ("wrong offset", [send(1, 0), final((4, 1))]),
    ("offset went backwards", [TWO, read((0, 1), (1, 2), (1, 2)), BOTH]),
    ("skipped record", [TWO, send(3, 2), read((0, 1), (2, 3)), final((0, 1), (1, 2), (2, 3))]),
    ("skipped record", [TWO, read((1, 2), group="g"), commit(2), BOTH]),
    ("skipped record", [TWO, read((0, 1), group="g"), commit(1, note="copy"), BOTH, final(place=COPY)]),
    ("committed offset went backwards", [commit(3), commit(5), fetch(3)]),
    ("committed offset went backwards", [commit(3), fetch(-1)]),
    ("deleted record returned", [send(1, 0, place=R), RECREATE, final((0, 1), place=R)]),
    ("unexpected record", [final((0, 7))]),
    ("unexpected record", [final((0, "garbage"))]),
    ("no recovery", [[event(Op.NO_RECOVERY, "", note="t-0 has no leader")]]),
]


def kinds_in(parts: list[list[Event]]) -> set[str]:
    verdict = check_events(each for part in [CREATE, *parts] for each in part)
    return {finding.first.kind for finding in verdict.findings}


@pytest.mark.parametrize("name", VALID)
def test_valid_history_has_no_anomaly(name: str) -> None:
    assert kinds_in(VALID[name]) == set()


@pytest.mark.parametrize(("kind", "parts"), INVALID)
def test_anomaly_is_found(kind: str, parts: list[list[Event]]) -> None:
    assert kinds_in(parts) == {kind}


def emptied_log(place: str, first: int) -> list[Event]:
    """Return a history in which the log loses two acknowledged records, and a third one that its producer retries."""
    a, b, retried = first, first + 1, first + 2
    return [
        *send(a, 0, place=place),
        *send(b, 1, place=place),
        *send(retried, 0, place=place),
        *read((0, a), (1, b), (2, retried), (0, retried), place=place),
        *final((0, retried), place=place),
    ]


def test_emptied_logs_are_one_finding_with_its_counts() -> None:
    [finding] = check_events([*CREATE, *emptied_log(T, 1), *emptied_log(COPY, 4)]).findings
    assert (finding.first.kind, finding.places, finding.consequences) == ("lost record", {T: 2, COPY: 2}, 10)


@pytest.mark.parametrize(
    ("kind", "parts"),
    [
        ("duplicated record", [TWO, final((1, 2), (2, 2))]),
        ("uncommitted read", [send(1), send(2, 1), read((0, 1)), final()]),
        (
            "uncommitted read",
            [TWO, final(), send(3, place=COPY), read((0, 3), place=COPY), final(place=COPY)],
        ),
        (
            "wrong offset",
            [send(1, 0, place=R), send(2, 1, place=R), RECREATE, send(3, 4, place=R), final((5, 3), place=R)],
        ),
    ],
    ids=["in the final log", "at an earlier offset", "in another partition", "in the next topic"],
)
def test_loss_does_not_hide_an_anomaly_that_it_cannot_explain(kind: str, parts: list[list[Event]]) -> None:
    assert kinds_in(parts) == {"lost record", kind}


def save(path: Path, events: list[Event]) -> Path:
    recorder = Recorder(path, {"broker": "<b>roker", "seed": 7})
    for each in events:
        recorder.add(each.op, **{name: value for name, value in each._asdict().items() if name != "op"})
    recorder.close()
    return path


def test_reports_show_the_timeline_of_a_lost_record(tmp_path: Path) -> None:
    fault = event(Op.FAULT, "", client="", note="kill <node> 1")
    events = [*CREATE, *TWO, fault, *final((0, 1)), event(Op.FINISHED)]
    report = check_history(save(tmp_path / "h", [each._replace(time=n) for n, each in enumerate(events)]))
    assert list(text_lines(report))[:6] == [
        "[data loss] lost record in t-0",
        "    record 2 is lost: it was acknowledged at offset 1, but is not in the final log",
        "        5.000 s  c: sends 2 to t-0",
        "        6.000 s  c: receives the acknowledgement of 2 at offset 1",
        "        7.000 s  faults: kill <node> 1",
        "        9.000 s  c: has read t-0 to its end",
    ]
    page = as_html(report)
    assert page.count("<circle") == 4
    assert "<node>" not in page
    assert "<b>roker" not in page
    assert [each["kind"] for each in json.loads(as_json(report))["anomalies"]] == ["lost record"]
    assert ElementTree.fromstring(as_junit(report)).get("failures") == "1"


@pytest.fixture
def failover_report(tmp_path: Path) -> Report:
    def leader(broker: int, place: str = T) -> Event:
        return event(Op.LEADER, place, client="metadata", leader=broker)

    events = [
        *CREATE,
        event(Op.NOT_STARTED, "groups", note="x" * 200),
        leader(3),
        leader(1),
        leader(2, COPY),
        *TWO,
    ]
    events += [
        *read((1, 2), client="uncommitted-reader#12"),
        leader(-1),
        leader(2),
        *final((0, 1)),
        leader(3),
    ]
    return check_history(save(tmp_path / "h", [each._replace(time=n) for n, each in enumerate(events)]))


def test_timeline_shows_the_leaders_of_the_partition(failover_report: Report) -> None:
    shown = [line.partition("metadata: ")[2] for line in text_lines(failover_report) if "metadata: " in line]
    assert shown == ["broker 1 leads t-0", "t-0 has no leader", "broker 2 leads t-0"]


@pytest.mark.skipif(chromium.PATH is None, reason="needs Chromium on the PATH")
def test_html_report_is_readable_on_a_narrow_screen(failover_report: Report, tmp_path: Path) -> None:
    (tmp_path / "report.html").write_text(as_html(failover_report), encoding="utf-8")
    with closing(chromium.Page(tmp_path / "chromium")) as page:

        def of_all(selector: str, expression: str) -> Any:
            return page.run(f"[...document.querySelectorAll({selector!r})].map(each => {expression})")

        page.emulate_screen(390, 800)
        page.open((tmp_path / "report.html").as_uri())
        page.wait("document.querySelector('h1') && document.readyState == 'complete'")
        assert page.run("document.title") == "Fault test of <b>roker"
        assert page.run("document.documentElement.scrollWidth") <= 390
        targets = of_all("a", "document.querySelector(each.hash).innerText")
        assert targets == ["lost record in t-0", "the workload groups cannot start"]
        # The diagram does not shrink.
        assert of_all("circle", "each.getBoundingClientRect().width") == 7 * [22]
        assert max(of_all("svg > text", "each.getBBox().width")) < min(of_all("circle", "each.getBBox().x"))
        assert page.errors == []


@pytest.mark.parametrize("end", [BOTH, [event(Op.FINISHED)]], ids=["interrupted", "no final read"])
def test_incomplete_history_does_not_pass(tmp_path: Path, end: list[Event]) -> None:
    report = check_history(save(tmp_path / "h", [*CREATE, *TWO, *end]))
    assert not report.problems
    assert not report.has_passed


@pytest.mark.parametrize(
    "line", ["{", "[]", '{"time": 1, "op": "new"}', '{"time": 1, "op": "ack", "offset": "1"}']
)
def test_damaged_history_is_rejected_with_its_line(tmp_path: Path, line: str) -> None:
    path = save(tmp_path / "h", [])
    path.write_text(path.read_text() + line)
    with pytest.raises(InvalidHistory, match="line 2: not an event"):
        check_history(path)
