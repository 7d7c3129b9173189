"""The report of a run: its summary, the problems in order of impact, and the request that shows each."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any

import pytest

from pykbroker_conformance.frame import BrokerInfo, all_requests, api_name
from pykbroker_conformance.frame.exchanges import COLUMNS, LINES, MAX_KEPT_BYTES, Exchange, Trace
from pykbroker_conformance.frame.messages import frame
from pykbroker_conformance.frame.report.findings import problems, shorten_reason
from pykbroker_conformance.frame.report.impact import IMPACT_RANKS
from pykbroker_conformance.frame.report.page import page
from pykbroker_conformance.frame.report.results import NO_TOPIC, Result, Results
from pykbroker_conformance.frame.report.source_text import statement_at
from pykbroker_conformance.frame.report.verdict import terminal_summary, verdict
from wire.messages.list_groups import ListedGroup, ListGroupsRequest, ListGroupsResponse
from wire.tool.cli import main as wire_tool

FOLDER = "compat-tests/cases/behaviour"


def check(case: str, verdict: str = "fail", version: int = 0, **more: Any) -> Result:
    fields = {"kind": "behaviour", "api": "ListGroups", "key": 16, "expected": f"{case} is right.", **more}
    return Result(id=f"{FOLDER}/{case}[v{version}]", verdict=verdict, version=version, **fields)


def results(*checks: Result) -> Results:
    made = Results()
    made.broker = {"name": "foreign", "bootstrap": "kafka:9092"}
    for each in checks:
        made.add(each)
    return made


def exchange(answer: Any, *, note: str = "") -> Exchange:
    """Return a ListGroups v4 exchange with this response."""
    request = ListGroupsRequest(states_filter=["Stable"])
    received = b"\0\0\0\7\0" + b"".join(map(bytes, ListGroupsResponse.build(4, answer)))
    return Exchange("peer", 0.0, frame(request, 4, 7, "c"), request, 4, received, answer, 0.1, note)


def shown(*exchanges: Exchange, about: int | None = None) -> list[dict[str, Any]]:
    trace = Trace()
    trace.exchanges.extend(exchanges)
    return trace.shown(about)


def test_summary_lists_areas() -> None:
    found = results(
        check("groups/a.py::test_x", "pass"),
        check("groups/a.py::test_x", version=1),
        check("records/b.py::test_y", "pass"),
        check("records/b.py::test_z", "not served"),
        check("records/b.py::test_z", "other line", 1),
        check("tools/c.py::test_x", "pass"),
        check("tools/c.py::test_y", "other line"),
    )
    assert verdict(found, "kafka:9092") == [
        "kafka:9092 matches Apache Kafka in 3 of 4 checks; 1 failed, in 1 case.",
        "Failing areas: groups (1 of 2). Passing areas: tools. No failure, but not all checks ran: records.",
        "Skipped: 1 check for APIs or features that the broker does not advertise; 2 checks for another Kafka version.",
    ]


def test_each_area_shows_what_did_not_run_and_why() -> None:
    reason = "no SSL listener is given (--listener)"
    found = results(
        check("groups/a.py::test_x", "pass"),
        *(check("groups/a.py::test_y", "not observable", version, reason=reason) for version in range(3)),
        check("groups/a.py::test_z", "blocked", reason="the suite cannot create a topic"),
    )
    rows = [line.split(maxsplit=4) for line in terminal_summary(found, "kafka:9092", 10).splitlines()]
    assert ["groups", "1", "0", "4", f"{reason} (3)"] in rows
    assert "<li>1: the suite cannot create a topic</li>" in page(found)


def test_problems_sort_by_impact_with_known_failures_last() -> None:
    found = results(
        check("groups/a.py::test_quotas", api="DescribeClientQuotas"),
        check("groups/a.py::test_known", "known failure", api="Metadata"),
        check("groups/a.py::test_fetch", api="Fetch"),
        check("groups/a.py::test_produce", api="Produce"),
    )
    names = [problem.findings[0].case.rpartition("_")[2] for problem in problems(found)]
    assert names == ["produce", "fetch", "quotas", "known"]


def test_problems_of_one_case_sort_by_severity() -> None:
    found = results(
        check("groups/a.py::test_wording", api="Metadata", severity="cosmetic"),
        check("groups/a.py::test_rejected", api="Produce", severity="client fails"),
        check("groups/a.py::test_lost", api="ShareFetch", severity="data loss"),
    )
    assert [each.findings[0].case.rpartition("_")[2] for each in problems(found)] == [
        "lost",
        "rejected",
        "wording",
    ]


def test_cases_that_fail_for_one_reason_are_one_problem() -> None:
    broken = shown(exchange(ListGroupsResponse(error_code=-1)))
    found = results(
        check("groups/a.py::test_alone", api="Produce", feature="records"),
        *(check(f"groups/a.py::test_{number}", exchanges=broken) for number in range(3)),
    )
    common, alone = problems(found)
    assert (common.title, len(common.findings)) == ("ListGroups returns UNKNOWN_SERVER_ERROR.", 3)
    assert alone.title == "Produce: records"


def test_unexpected_error_code_is_one_problem() -> None:
    unexpected = "ListGroups: the error is COORDINATOR_LOAD_IN_PROGRESS instead of NONE"
    other = "ListGroups: groups is [] instead of ['orders']"
    found = problems(
        results(
            *(check(f"groups/a.py::test_{number}", title=unexpected) for number in range(3)),
            check("groups/a.py::test_other", title=other),
        )
    )
    assert [(problem.title, len(problem.findings)) for problem in found] == [
        (unexpected, 3),
        (other, 1),
    ]


def test_problems_group_by_the_request_that_went_wrong() -> None:
    """The cause of the most cases comes first, even before a possible loss of data."""
    found = problems(
        results(
            check(
                "a/a.py::test_lost",
                api="Fetch",
                title="Fetch: records is [] instead of [1]",
                severity="data loss",
            ),
            check("a/a.py::test_1", api="Produce", title="ListOffsets: offset is 0 instead of 3"),
            check("a/a.py::test_2", api="EndTxn", title="ListOffsets: offset is 1 instead of 2"),
        )
    )
    assert [(problem.title, len(problem.findings)) for problem in found] == [
        ("ListOffsets: offset is wrong", 2),
        ("Fetch: records is [] instead of [1]", 1),
    ]


def test_cosmetic_problem_of_many_cases_follows_one_that_breaks_a_client() -> None:
    wording = [
        check(f"a/a.py::test_{number}", title="Fetch: wording", severity="cosmetic") for number in range(3)
    ]
    broken = check("a/a.py::test_broken", title="Fetch: broken", severity="client fails")
    assert [each.severity for each in problems(results(*wording, broken))] == ["client fails", "cosmetic"]


def test_page_shows_a_rare_loss_of_data_in_full() -> None:
    common = [check(f"a/a.py::test_{number}", title=f"Fetch: symptom {number // 2}") for number in range(200)]
    lost = check(
        "a/a.py::test_lost", title="Fetch: lost", severity="data loss", statement="assert all_records"
    )
    assert "<code>all_records</code>" in page(results(*common, lost))


def test_page_omits_no_failed_case() -> None:
    alike = [
        check(f"a/a.py::test_alike_{number}", title="Fetch: offset is 0 instead of 1")
        for number in range(300)
    ]
    others = [
        check(f"a/a.py::test_other_{number}", title=f"Fetch: symptom {number}") for number in range(300)
    ]
    text = page(results(*alike, *others))
    assert [each.id for each in (*alike, *others) if each.id.removeprefix(FOLDER + "/") not in text] == []


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("b --set ssl.key.password=s3 --port {port}", "b --set ssl.key.password=HIDDEN --port {port}"),
        ("env KAFKA_SSL_KEY_PASSWORD='s 3' b", "env KAFKA_SSL_KEY_PASSWORD=HIDDEN b"),
        ("b --admin-password s3 -v", "b --admin-password HIDDEN -v"),
        (
            """b --set 'x.sasl.jaas.config=Module required user_a="s3";' -v""",
            "b --set 'x.sasl.jaas.config=HIDDEN' -v",
        ),
        ("b --password-file users.txt", "b --password-file users.txt"),
    ],
)
def test_start_command_is_reported_without_secrets(command: str, expected: str) -> None:
    assert BrokerInfo("kafka:9092", started_by=command).description["started_by"] == expected


def test_summary_gives_most_common_skip_reason() -> None:
    absent = "no SSL listener is given (--listener)"
    found = results(
        check("security/a.py::test_x", "not observable", reason="authorizer.class.name is not set"),
        *(
            check("security/a.py::test_y", "not observable", version, reason=absent)
            for version in range(1200)
        ),
    )
    assert (
        f"1,201 checks for lack of a broker setting or a command-line option (most often: {absent})."
        in (verdict(found, "x")[-1])
    )


def test_broker_crash_is_one_problem() -> None:
    """The broker's last log line replaces the failure messages of the cases."""
    ended = "it ended by signal 11: segmentation fault"
    found = results(
        *(check(f"groups/a.py::test_{number}", reason="refused", ended=ended) for number in range(2))
    )
    found.broker["started_by"] = "./broker --port {port}"
    (problem,) = problems(found)
    assert (problem.title, problem.findings[0].found) == ("The broker crashes or hangs.", ended)
    assert "pykbroker conformance --start &#39;./broker --port {port}&#39; " in page(found)


def test_checks_that_lack_their_topic_are_one_problem() -> None:
    reason = f"AssertionError: {NO_TOPIC}: Metadata returned 0 topics instead of 1"
    (problem,) = problems(
        results(*(check(f"groups/a.py::test_{number}", reason=reason) for number in range(3)))
    )
    assert problem.title == "Cannot create the topic for the check."
    assert problem.findings[0].found.endswith("for the check: Metadata returned 0 topics instead of 1")


def test_rerun_command_selects_highest_version() -> None:
    """The command can be pasted into a shell."""
    (problem,) = problems(
        results(check("groups/a.py::test_x", version=10), check("groups/a.py::test_x", version=9))
    )
    words = shlex.split(problem.findings[0].command("kafka:9092"))
    assert words == ["pykbroker", "conformance", "kafka:9092", "groups/a.py::test_x[v10]"]


def test_failure_message_is_shortened() -> None:
    assert (
        shorten_reason("assert NONE (0) == ILLEGAL_GENERATION (22)") == "NONE (0) == ILLEGAL_GENERATION (22)"
    )
    assert shorten_reason("AssertionError: assert 0 == 7\n +  where 0 = f()") == "0 == 7"
    assert shorten_reason("AssertionError: Fetch: <ErrorCode.NONE: 0>\nassert -1 == 0") == "Fetch: NONE (0)"
    assert shorten_reason("conformance.connection.Closed: the broker closed it") == "the broker closed it"


def test_multiline_statement_is_joined(tmp_path: Path) -> None:
    (tmp_path / "a.py").write_text(
        "def f():\n    with g():\n        assert (\n            1\n            == 2\n        )\n"
    )
    assert statement_at(tmp_path / "a.py", 5) == "assert ( 1 == 2 )"


def test_bytes_as_the_wire_tool_prints_them(capsys: Any) -> None:
    """The page shows the same text as the command that it quotes."""
    found = shown(exchange(ListGroupsResponse(groups=[ListedGroup(group_id="<script>")])))
    text = page(results(check("groups/a.py::test_x", exchanges=found)))
    assert f"python -m wire decode {found[0]['sent']}" in text
    assert wire_tool(["decode", "--response", "ListGroups", "--version", "4", found[0]["received"]]) == 0
    printed = capsys.readouterr().out.strip()
    assert "&lt;script&gt;" in text
    assert "<script>" not in text
    assert printed.replace("<", "&lt;").replace(">", "&gt;").replace('"', "&#34;") in text


def test_the_request_that_the_case_is_about_is_shown() -> None:
    other = Exchange("peer", 0.0, b"\0\0\0\4\0\3\0\0", note="raw bytes")
    found = shown(exchange(ListGroupsResponse()), other, about=16)
    assert [bool(each.get("sent")) for each in found] == [True, False]


def test_long_responses_are_truncated() -> None:
    groups = [ListedGroup(group_id="x" * 5000) for _ in range(100)]
    (found,) = shown(exchange(ListGroupsResponse(groups=groups)))
    assert len(found["response"]) < LINES * (COLUMNS + 10)
    assert len(found["received_hex"]) < MAX_KEPT_BYTES
    assert found["received"] == ""
    assert "<h3>Response</h3>" in page(results(check("groups/a.py::test_x", exchanges=[found])))


def test_many_problems_do_not_make_a_huge_page() -> None:
    found = shown(*[exchange(ListGroupsResponse(groups=[ListedGroup(group_id="x" * 300)] * 12))] * 8)
    many = results(*(check(f"groups/a.py::test_{number}", exchanges=found) for number in range(3000)))
    assert len(page(many)) < 3_000_000
    assert len(terminal_summary(many, "kafka:9092", 10).splitlines()) < 80


def test_every_api_has_an_impact_description() -> None:
    assert {api_name(request) for request in all_requests()} == IMPACT_RANKS.keys()
