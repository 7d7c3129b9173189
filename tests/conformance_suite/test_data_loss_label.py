"""The suite reports data loss for each mutant that loses, duplicates or exposes records or offsets."""

import json

import pytest

from tests.programs.conformance.mutants import score, suite
from tests.programs.conformance.mutants.bugs import BUGS, DATA_LOSS
from tests.programs.mutants import write_mutated_copy

TIMEOUT_S = 300
CHECKS = {
    "the-old-producer-is-not-fenced": (
        "transactions/test_init_transactional.py::test_a_fenced_producer_adds_no_partition[v0]"
    ),
    "a-timeout-fences-nobody": "transactions/test_timeouts.py::test_no_second_half_after_the_timeout",
    "deleted-group-keeps-its-offsets": "restarts/test_after_a_restart.py::test_a_deleted_group",
}
"""The checks that show the effect on data, where the one in score.json sees only another symptom."""


@pytest.mark.slower
@pytest.mark.parametrize("name", DATA_LOSS)
def test_mutant_is_reported_as_data_loss(tmp_path, name):
    (bug,) = (each for each in BUGS if each.name == name)
    source = tmp_path / "source"
    write_mutated_copy(bug, source)
    check = score.read(score.FILE)[name]["last"]["found_by"]
    if name in CHECKS:
        check = f"compat-tests/cases/behaviour/{CHECKS[name]}"
    report = tmp_path / "report.json"
    suite.run(
        tmp_path / "run", [check], source=source, options=[f"--report-json={report}"], timeout_s=TIMEOUT_S
    )
    (result,) = json.loads(report.read_text())["checks"]
    assert (result["verdict"], result["severity"]) == ("fail", "data loss"), result["title"]
