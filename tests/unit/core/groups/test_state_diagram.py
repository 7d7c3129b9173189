"""Checks that the state diagram in docs/development/coordinator-states.md matches the transition table."""

from __future__ import annotations

from pykbroker.core.groups.classic.states import diagram
from tests.support.paths import ROOT

DOCS = ROOT / "docs" / "development/coordinator-states.md"


def test_documented_diagram_matches_the_transition_table() -> None:
    section = DOCS.read_text().split("## States of a classic group\n")[1]
    drawn = section.split("```mermaid\n")[1].split("\n```")[0]
    assert drawn == diagram(), f"put this into docs/development/coordinator-states.md:\n{diagram()}"
