"""The grouping of failed checks for reports.

A finding is a case that failed in one or more versions. A problem is a group of findings in which the same request
went wrong in the same way, whatever their cases test.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Any

from pykbroker.base.processes.programs import quote_argument
from pykbroker_conformance.frame.report.impact import describe_impact, rank
from pykbroker_conformance.frame.report.results import (
    CLIENT_FAILS,
    COSMETIC,
    DATA_LOSS,
    FAIL,
    HISTORY_HEADING,
    KNOWN,
    NO_TOPIC,
    PASS,
    SEVERITIES,
    Result,
    Results,
)

RAN = PASS, FAIL, KNOWN
SERVER_ERROR = "error_code: -1 UNKNOWN_SERVER_ERROR"
EXCEPTION_PREFIX = re.compile(r"(\w+\.)*[A-Z]\w+: ")  # The exception type before a message.
PYTHON_ERROR = re.compile(r"(Value|Index|Key|Type|Attribute)Error\b|StopIteration")
WRONG_ERROR = re.compile(
    r"(?P<api>\w+): the error is (?P<actual>\w+) (instead of|but must be in) (?P<expected>\w+)"
)
WRONG_FIELD = re.compile(r"(?P<api>\w+): (?!the response)(?P<field>[\w\[\]. ',]+?) (is|has) ")
ERROR_CODE = re.compile(r"<ErrorCode\.(\w+): (-?\d+)>")


@dataclass(frozen=True)
class Finding:
    """A failed case. `failed` is in version order, and `asked` counts the case's checks that ran."""

    case: str
    failed: Sequence[Result]
    asked: int

    @property
    def example(self) -> Result:
        """The check that reports show: the highest version, which current clients use."""
        return self.failed[-1]

    @property
    def is_known(self) -> bool:
        return self.example.verdict == KNOWN

    @property
    def where(self) -> str:
        """The failing versions, such as `OffsetCommit v0-3, v7`, or the feature if the case has no API."""
        apis = {check.api for check in self.failed if check.api}
        if not apis:
            return self.example.feature
        found = versions(self.failed)
        return found if len(apis) > 1 else f"{self.example.api} {found}".strip()

    @property
    def hits(self) -> str:
        return describe_impact(self.example)

    @property
    def checked(self) -> str:
        return self.example.statement.removeprefix("assert ")

    @property
    def found(self) -> str:
        example = self.example
        if HISTORY_HEADING in example.reason:
            return EXCEPTION_PREFIX.sub("", example.reason, count=1)
        if example.ended:
            return example.ended
        reason = shorten_reason(example.reason)
        is_python_error = example.title and PYTHON_ERROR.match(example.reason)
        return f"{example.title.partition(': ')[2]} ({reason})" if is_python_error else reason

    @property
    def severity(self) -> str:
        """The worst severity of the failed checks."""
        return min((check.severity or CLIENT_FAILS for check in self.failed), key=SEVERITIES.index)

    def command(self, broker: str) -> str:
        """Return the command that reruns the check. `broker` is the shell text that selects the broker."""
        return f"pykbroker conformance {broker} {quote_argument(short_id(self.example.id))}"


@dataclass(frozen=True)
class Problem:
    """Findings in order of impact, and their common symptom, which is empty for a single finding."""

    findings: Sequence[Finding]
    symptom: str = ""

    @property
    def severity(self) -> str:
        return self.findings[0].severity

    @property
    def title(self) -> str:
        example = self.findings[0].example
        if fatal := fatal_symptom(example):
            return fatal
        titles = {finding.example.title for finding in self.findings}
        common = example.title if len(titles) == 1 else self.symptom
        if common:
            return common
        if example.api and example.feature:
            return f"{example.api}: {example.feature}"
        return self.findings[0].where


def problems(results: Results) -> list[Problem]:
    """Return the problems: those that explain the most cases first, then by severity and impact.

    Cosmetic ones follow all that break a client, however many cases they explain. Known ones come last.
    """
    common: dict[str, list[Finding]] = {}
    for finding in findings(results):
        common.setdefault(symptom(finding.example) or finding.case, []).append(finding)
    found = [Problem(group, key if len(group) > 1 else "") for key, group in common.items()]
    return sorted(
        found,
        key=lambda each: (
            each.findings[0].is_known,
            each.severity == COSMETIC,
            -len(each.findings),
            SEVERITIES.index(each.severity),
        ),
    )


def findings(results: Results) -> list[Finding]:
    """Return the failed cases in order of severity and impact."""

    def sort_key(check: Result) -> tuple[str, str, int]:
        return case_of(check), check.api or "", check.version or 0

    found = []
    for case, group in groupby(sorted(results.checks.values(), key=sort_key), key=case_of):
        asked = [check for check in group if check.verdict in RAN]
        if failed := [check for check in asked if check.verdict != PASS]:
            found.append(Finding(case, failed, len(asked)))
    return sorted(
        found,
        key=lambda each: (
            each.is_known,
            SEVERITIES.index(each.severity),
            rank(each.example),
            -len(each.failed),
        ),
    )


def symptom(check: Result) -> str:
    """Name the request that went wrong and how, without the values of one case, or return ""."""
    if fatal := fatal_symptom(check):
        return fatal
    if wrong := WRONG_ERROR.match(check.title):
        if wrong["actual"] == "NONE":
            consequence = ", which can lose or duplicate data" if check.severity == DATA_LOSS else ""
            return f"{wrong['api']}: it accepts requests that Kafka rejects{consequence}"
        expected = "NONE" if wrong["expected"] == "NONE" else "another error"
        return f"{wrong['api']}: the error is {wrong['actual']} instead of {expected}"
    if wrong := WRONG_FIELD.match(check.title):
        return f"{wrong['api']}: {wrong['field']} is wrong"
    return check.title


def fatal_symptom(check: Result) -> str:
    """Describe a failure that leaves the case without a usable response, or return ""."""
    if check.ended:
        return "The broker crashes or hangs."
    if check.step:
        return check.title
    for exchange in reversed(check.exchanges):
        name = request_name(exchange)
        note = exchange["note"] if exchange["note"] in check.reason else ""  # Otherwise the case expected it.
        if note.startswith("the broker closed the connection"):
            return f"The broker closes the connection instead of responding to {name}."
        if note.startswith("invalid response to "):
            return f"The {name} response does not match its schema."
        if SERVER_ERROR in exchange["response"]:
            return f"{name} returns UNKNOWN_SERVER_ERROR."
    return f"{NO_TOPIC.capitalize()}." if NO_TOPIC in check.reason else ""


def request_name(exchange: Mapping[str, Any]) -> str:
    """Return the API of an exchange in the JSON report, or "" for raw bytes."""
    name, is_request, _ = exchange["request"].partition("\n")[0].partition("Request")
    return str(name) if is_request else ""


def shorten_reason(reason: str) -> str:
    """Reduce pytest's failure message to the failed comparison or the assertion's own message."""
    if exception_name := EXCEPTION_PREFIX.match(reason):
        reason = reason.removeprefix(exception_name[0])
    text = ERROR_CODE.sub(r"\1 (\2)", reason)
    message, has_both, _ = text.partition("\nassert ")
    return message if has_both else text.partition("\n")[0].removeprefix("assert ")


def case_of(check: Result) -> str:
    return check.id.partition("[")[0]


def short_id(check: str) -> str:
    """Remove the common directory prefixes from a check ID."""
    for folder in ("compat-tests/", "cases/", "behaviour/"):
        check = check.removeprefix(folder)
    return check


def by_area(results: Results) -> dict[str, list[Result]]:
    """Group the results by area, as `--only` names them."""
    found: dict[str, list[Result]] = {}
    for check in results.checks.values():
        found.setdefault(short_id(check.id).partition("/")[0], []).append(check)
    return dict(sorted(found.items()))


def versions(checks: Iterable[Result]) -> str:
    """Format the versions as `v0-3, v7`, with API names if there are several."""
    by_api: dict[str, set[int]] = {}
    for check in checks:
        if check.api is not None and check.version is not None:
            by_api.setdefault(check.api, set()).add(check.version)
    parts = [
        (f"{api} " if len(by_api) > 1 else "") + format_ranges(found) for api, found in sorted(by_api.items())
    ]
    return ", ".join(parts)


def format_ranges(numbers: set[int]) -> str:
    """Format {0, 1, 2, 7} as `v0-2, v7`."""
    found: list[list[int]] = []
    for number in sorted(numbers):
        if found and found[-1][1] == number - 1:
            found[-1][1] = number
        else:
            found.append([number, number])
    return ", ".join(f"v{first}" if first == last else f"v{first}-{last}" for first, last in found)
