"""The terminal summary of a run. It quotes the broker, so the caller must remove control characters."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from pykbroker.base.processes.programs import quote_argument
from pykbroker_conformance.frame.report.areas import INCOMPLETE, PASSING, areas
from pykbroker_conformance.frame.report.findings import RAN, Problem, findings, problems, short_id
from pykbroker_conformance.frame.report.rerun import broker_arguments
from pykbroker_conformance.frame.report.results import (
    DATA_LOSS,
    FAIL,
    HISTORY_HEADING,
    KNOWN,
    PASS,
    SKIP_REASONS,
    UNREACHABLE,
    Results,
)

MAX_LINE_CHARS = 200


def verdict(results: Results, name: str) -> list[str]:
    """Return three lines (totals, areas, skipped checks), after a notice if the run was aborted."""
    found = areas(results)
    cases = sum(not finding.is_known for finding in findings(results))
    counts = results.counts()
    asked = sum(counts[each] for each in RAN)
    failed = counts[FAIL]
    failing = ", ".join(f"{area.name} ({area.failed:,} of {area.ran:,})" for area in found if area.failed)
    passing = ", ".join(area.name for area in found if area.state == PASSING)
    incomplete = ", ".join(area.name for area in found if area.state == INCOMPLETE)
    others = f" No failure, but not all checks ran: {incomplete}." if incomplete else ""
    failures = f"; {failed:,} failed, in {count_cases(cases)}" if failed else ""
    known = f" Known failures: {counts[KNOWN]:,}." if counts[KNOWN] else ""
    totals = f"{name} matches Apache Kafka in {counts[PASS]:,} of {asked:,} checks{failures}."
    return [
        *_early_end_notice(results),
        totals if asked else f"No check ran on {name}.",
        f"Failing areas: {failing or 'none'}. Passing areas: {passing or 'none'}.{others}{known}",
        f"Skipped: {'; '.join(skip_summaries(results)) or 'none'}.",
    ]


def skip_summaries(results: Results) -> Iterator[str]:
    for verdict, why in SKIP_REASONS.items():
        reasons = Counter(check.reason for check in results.checks.values() if check.verdict == verdict)
        if reasons:
            most = shorten(reasons.most_common(1)[0][0])
            count = reasons.total()
            yield f"{count:,} check{'' if count == 1 else 's'} {why.format(most=most)}"


def _early_end_notice(results: Results) -> list[str]:
    if results.ended_by:
        return [unreachable_notice(results)]
    remaining = results.collected - len(results.checks)
    return [f"Interrupted with {remaining:,} checks remaining."] if remaining > 0 else []


def unreachable_notice(results: Results) -> str:
    checks = [short_id(check) for check in results.suspects or [results.ended_by]]
    cases = sorted({check.partition("[")[0].rpartition("::")[2] for check in checks})
    others = " and ".join(f"not {case}" for case in cases)
    during = (
        checks[0] if len(checks) == 1 else f"these checks, any of which may be the cause: {', '.join(checks)}"
    )
    not_run = sum(check.reason == UNREACHABLE for check in results.checks.values())
    return (
        f"The broker became unreachable during {during}. Checks not run: {not_run:,}. Use --start COMMAND, so that the "
        f"suite restarts the broker and reports the check that crashed it, or run the rest with -k {quote_argument(others)}."
    )


def count_cases(count: int) -> str:
    return f"{count:,} case{'' if count == 1 else 's'}"


def terminal_summary(results: Results, name: str, shown: int) -> str:
    """Return the summary and the first `shown` problems."""
    broker = broker_arguments({"bootstrap": name} | results.broker)
    new = [problem for problem in problems(results) if not problem.findings[0].is_known]
    parts = ["\n".join(verdict(results, name))]
    if any(area.skipped for area in areas(results)):
        parts.append("\n".join(area_lines(results)))
    parts += [problem_lines(number, problem, broker) for number, problem in enumerate(new[:shown], 1)]
    if len(new) > shown:
        losses = sum(problem.severity == DATA_LOSS for problem in new[shown:])
        note = f" Of the others, {losses:,} may lose data." if losses else ""
        parts.append(f"Showing {shown} of {len(new):,} problems.{note} Use --output report.html to see all.")
    return "\n\n".join(parts)


def area_lines(results: Results) -> Iterator[str]:
    yield f"{'area':13} {'passed':>6} {'failed':>6} {'not run':>7}  most common reason"
    for area in areas(results):
        counts = f"{area.passed:6} {area.failed:6} {area.skipped.total():7}"
        yield f"{area.name:13} {counts}  {shorten(area.main_reason)}".rstrip()


def problem_lines(number: int, problem: Problem, broker: str) -> str:
    first = problem.findings[0]
    more = f", and {count_cases(len(problem.findings) - 1)} more" if problem.symptom else ""
    actual, *history = first.found.splitlines() if HISTORY_HEADING in first.found else [first.found]
    rows = {
        "example": first.example.title if problem.symptom and first.example.title != problem.title else "",
        "expected": first.example.expected,
        "assertion": first.checked,
        "actual": actual,
        "fails in": f"{first.where} ({len(first.failed)} of {first.asked} checks){more}",
        "impact": first.hits,
    }
    lines = [f"{number}. [{problem.severity}] {shorten(problem.title)}"]
    for name, text in rows.items():
        if text:
            lines.append(f"   {name:9} {shorten(text)}")
        if name == "actual":
            lines += [f"{'':13}{step}" for step in history]
    return "\n".join([*lines, f"   rerun     {first.command(broker)}"])


def shorten(text: str) -> str:
    line = " ".join(text.split())
    return line if len(line) <= MAX_LINE_CHARS else f"{line[:MAX_LINE_CHARS]} ..."
