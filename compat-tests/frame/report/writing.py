"""Writers for the report files."""

from __future__ import annotations

import json
from pathlib import Path

from pykbroker_conformance.frame.report.results import Results


def write_json(results: Results, path: Path) -> None:
    """Write the JSON report. It has fewer "checks" than "collected" if the run was interrupted."""
    data = {
        "date": results.date,
        "duration_s": round(results.duration_s, 1),
        "broker": results.broker,
        "counts": results.counts(),
        "collected": results.collected,
        "running_when_unreachable": [*results.suspects],
        "checks": [result.as_dict() for result in results.checks.values()],
    }
    path.write_text(json.dumps(data, indent=1) + "\n")


def write_html(results: Results, path: Path) -> None:
    from pykbroker_conformance.frame.report.page import page

    path.write_text(page(results), encoding="utf-8")
