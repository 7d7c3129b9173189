"""Turn the two outcomes of a request into findings, and match them against the known differences.

known.toml lists the differences that are intended or not fixed yet. An entry matches by fnmatch patterns, given as a list or
separated by `|`. It names an entry of docs/reference/all-differences.md or gives a reason. A run reports the entries
that it did not use, so that they can be removed.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from tests.programs.differential import records
from tests.programs.differential.compare import (
    Difference,
    compare,
    element_name,
    format_request,
    format_value,
)
from tests.programs.differential.corpus import MARKER
from tests.programs.differential.fields import Request, api_name, has_error
from tests.programs.differential.masks import masked_comparator
from tests.programs.differential.replay import TIMED_OUT, Outcome

KNOWN = Path(__file__).with_name("known.toml")
PARTITIONS = ("partitions", "partition_responses", "results_by_partition", "partition_result")
OTHER_RUNS = re.compile(rf"diff(?!{MARKER[4:].decode()})[0-9a-f]{{4}}")


@dataclass(slots=True)
class KnownDifference:
    """One entry of known.toml. `where` is a path with element names, such as `configs[listeners].value`."""

    api: str
    where: str
    difference: str = ""
    reason: str = ""
    versions: str = "*"
    reference: str = "*"
    source: str = "*"
    ours: str = "*"
    theirs: str = "*"
    request: str = "*"  # the request on one line, as the report shows it
    uses: int = 0

    def applies_to(self, reference: str) -> bool:
        """Return whether the entry applies to this version of Apache Kafka."""
        return _matches(reference, self.reference)

    def matches(self, finding: Finding) -> bool:
        pairs = (
            (finding.api, self.api),
            (finding.where, self.where),
            (str(finding.version), self.versions),
            (finding.reference, self.reference),
            (finding.source, self.source),
            (format_value(finding.ours), self.ours),
            (format_value(finding.theirs), self.theirs),
            (format_request(finding.request), self.request),
        )
        return all(_matches(value, pattern) for value, pattern in pairs)


def _matches(value: str, patterns: str) -> bool:
    """Return whether the value matches one of the fnmatch patterns, in which brackets are literal."""
    return any(fnmatchcase(value, pattern.replace("[", "[[]")) for pattern in patterns.split("|"))


def load_known(path: Path = KNOWN) -> list[KnownDifference]:
    """Read the known differences. Raises OSError, ValueError, or TypeError for an unknown key."""
    rows = tomllib.loads(path.read_text())["known"]
    return [
        KnownDifference(
            **{name: "|".join(value) if isinstance(value, list) else value for name, value in row.items()}
        )
        for row in rows
    ]


UNKNOWN_SERVER_ERROR = -1
REFERENCE_FAILURE = KnownDifference(
    "*",
    "*",
    reason="the reference returned UNKNOWN_SERVER_ERROR or timed out, so it defines no behavior here",
)


@dataclass(slots=True)
class Finding:
    """One difference between two responses. `source` is the recording and line, or the round and step."""

    api: str
    version: int
    path: str
    where: str
    ours: Any
    theirs: Any
    request: dict[str, Any]
    source: str
    reference: str
    first: bool = False  # No other unknown difference precedes it in its recording or round.
    known: KnownDifference | None = field(default=None)


def findings(
    request: Request,
    ours: Outcome,
    theirs: Outcome,
    source: str,
    reference: str,
    known: list[KnownDifference],
) -> list[Finding]:
    """Return the differences between the two outcomes of one request."""
    api = api_name(request.key)
    differences = compare(normalize(ours), normalize(theirs), masked_comparator(api))
    found = [_finding(api, request, difference, source, reference) for difference in differences]
    failed_paths = ("",) if theirs == TIMED_OUT else tuple(_failed_paths(found))
    for finding in found:
        has_failed = finding.where.startswith(failed_paths)
        finding.known = (
            REFERENCE_FAILURE
            if has_failed
            else next((entry for entry in known if entry.matches(finding)), None)
        )
        if finding.known:
            finding.known.uses += 1
    return found


def _failed_paths(found: list[Finding]) -> Iterator[str]:
    """Yield the path prefix of each entry for which the reference failed, or "" for the whole request."""
    for finding in found:
        if finding.path.endswith("error_code") and finding.theirs == UNKNOWN_SERVER_ERROR:
            yield finding.where.removesuffix("error_code")
        elif isinstance(finding.theirs, dict) and finding.theirs.get("error_code") == UNKNOWN_SERVER_ERROR:
            yield finding.where


def reference_failed(theirs: Outcome) -> bool:
    """Return whether the reference failed on a request, which leaves nothing to compare with."""
    return theirs == TIMED_OUT or has_error(theirs, {UNKNOWN_SERVER_ERROR})


def _finding(api: str, request: Request, difference: Difference, source: str, reference: str) -> Finding:
    return Finding(api, request.version, *difference, request.body, source, reference)


def normalize(body: Any) -> Any:
    """Prepare a response for comparison.

    Record batches are parsed, entries that other runs left on the broker are removed, and a topic's entries are merged.
    """
    if isinstance(body, list):
        return _merge_topics([normalize(item) for item in body if not _is_from_another_run(item)])
    if not isinstance(body, dict):
        return body
    return {
        name: records.to_plain(value) if name == "records" and isinstance(value, bytes) else normalize(value)
        for name, value in body.items()
    }


def _merge_topics(items: list[Any]) -> list[Any]:
    """Merge the entries of each topic and drop those without partitions, because brokers group partitions freely."""
    merged: dict[str, dict[str, Any]] = {}
    for item in items:
        inner = next((name for name in PARTITIONS if isinstance(item, dict) and name in item), None)
        if inner is None or "error_code" in item:
            return items
        if item[inner]:
            known = merged.setdefault(element_name(item), {**item, inner: []})
            known[inner] = known[inner] + item[inner]
    return list(merged.values())


def _is_from_another_run(item: Any) -> bool:
    return isinstance(item, dict) and bool(OTHER_RUNS.search(element_name(item)))
