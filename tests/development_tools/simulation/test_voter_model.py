"""The model of voter changes finds no violation of the product's rules, and finds one without each of them."""

from __future__ import annotations

import shutil
import sys

import pytest

from tests.programs.simulation.voters import model
from zk.ensemble import change_rules
from zk.ensemble.change_rules import find_unsafe_change

pytestmark = pytest.mark.skipif(
    sys.platform == "win32" or not shutil.which("c++"), reason="needs a C++ compiler, and not Windows"
)


@pytest.fixture(scope="module")
def search(tmp_path_factory):
    return model.build(tmp_path_factory.mktemp("model"))


def ignore_emptied_voters(voters, member_of):
    return find_unsafe_change(voters, {node: each for node, each in member_of.items() if each})


def accept_half(voters, member_of):
    keeps_half = all(2 * len({*each} & {*voters}) == len(each) for each in member_of.values())
    return None if keeps_half else find_unsafe_change(voters, member_of)


def trust_one_member(voters, member_of):
    return None if voters in member_of.values() else find_unsafe_change(voters, member_of)


MUTANTS = {
    "a member counts in any list": ("is_full_member", lambda member_of, _: bool(member_of)),
    "the record binds no voter": ("required_voters", lambda *_: None),
    "any change is safe": ("find_unsafe_change", lambda *_: None),
    "an emptied voter counts": ("find_unsafe_change", ignore_emptied_voters),
    "half of the voters suffice": ("find_unsafe_change", accept_half),
    "one member ends the change": ("find_unsafe_change", trust_one_member),
}


@pytest.mark.slower
def test_no_leader_of_four_nodes_lacks_a_committed_write(search):
    result = model.explore(search, 4)
    assert result.violation == ""
    assert result.state_count > 100_000


@pytest.mark.parametrize("mutant", MUTANTS)
def test_weaker_rule_loses_a_committed_write(search, monkeypatch, mutant):
    monkeypatch.setattr(change_rules, *MUTANTS[mutant])
    assert "lacks a committed write" in model.explore(search, 4).violation
