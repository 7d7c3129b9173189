"""The mutants of the conformance suite and of both simulations still apply to the source, which they quote."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import pytest

from pykbroker.api.served_versions import APIS
from tests.programs.conformance.mutants.bugs import BUGS, CLUSTER_ONLY
from tests.programs.conformance.mutants.run import CLUSTER_CASES
from tests.programs.mutants import Bug, DoesNotApply, Edit, patched, write_mutated_copy
from tests.programs.simulation.mutants import BUGS as SIMULATION_BUGS
from tests.programs.simulation.mutants.power_cuts import BUGS as POWER_CUT_BUGS
from tests.programs.simulation.quorum.mutants import MUTANTS as QUORUM_BUGS
from tests.support.paths import ROOT

ISSUE = re.compile(r"KAFKA-\d+|[\w.-]+/[\w.-]+(#\d+|@[0-9a-f]{7,})")


def definition_of(bug: Bug) -> str:
    """Return the file and the line that define a mutant."""
    return ", ".join(
        f"{file.relative_to(ROOT)}:{number}"
        for file in (ROOT / "tests/programs").rglob("*.py")
        for number, line in enumerate(file.read_text(encoding="utf-8").splitlines(), 1)
        if f'"{bug.name}"' in line
    )


@pytest.mark.parametrize(
    "bug", [*BUGS, *SIMULATION_BUGS, *POWER_CUT_BUGS, *QUORUM_BUGS], ids=lambda bug: bug.name
)
def test_mutant_applies_and_compiles(bug: Bug) -> None:
    try:
        texts = patched(bug)
    except DoesNotApply as error:
        pytest.fail(
            f"Update the mutant at {definition_of(bug)}, whose source has changed. {error}", pytrace=False
        )
    assert texts
    for file, text in texts.items():
        assert text != (ROOT / file).read_text()
        compile(text, file, "exec")


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.name)
def test_mutant_has_a_description(bug: Bug) -> None:
    assert re.fullmatch(r"[a-z0-9-]+", bug.name)
    assert bug.symptom.endswith(".")
    assert set(bug.apis) <= {api.name for api in APIS}
    assert bug.similar_issue is None or ISSUE.fullmatch(bug.similar_issue)


def test_names_and_edits_are_unique() -> None:
    assert max(Counter(bug.name for bug in BUGS).values()) == 1
    assert max(Counter(edit for bug in BUGS for edit in bug.edits).values()) == 1


def test_cluster_mutants_and_cases_exist() -> None:
    assert {bug.name for bug in BUGS} >= CLUSTER_ONLY
    assert all((ROOT / path).is_dir() for path in CLUSTER_CASES)


def test_edit_that_does_not_match_is_rejected() -> None:
    absent = Edit("pykbroker/api/served_versions.py", "no such text", "")
    with pytest.raises(DoesNotApply, match="0 times"):
        patched(Bug("absent", (), "", (absent,)))


def test_applying_a_mutant_does_not_change_the_repository(tmp_path: Path) -> None:
    bug = BUGS[0]
    file = bug.edits[0].file
    before = (ROOT / file).read_text()
    write_mutated_copy(bug, tmp_path)
    assert (tmp_path / file).read_text() == patched(bug)[file]
    assert (ROOT / file).read_text() == before
    assert (tmp_path / "wire" / "headers.py").read_text() == (ROOT / "wire" / "headers.py").read_text()
