"""Consistency of the cases with the documented differences, the known failures and the API list."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.support.paths import ROOT

COMPAT = ROOT / "compat-tests"


@cache
def decorators() -> list[tuple[Path, ast.FunctionDef, ast.Call]]:
    """Return (file, function, decorator call) for every case, including those that use a partial of `case`."""
    found = []
    for path in sorted((COMPAT / "cases").rglob("test_*.py")):
        tree = ast.parse(path.read_text())
        names = {"case", *_names_of_partial_cases(tree)}
        for node in ast.walk(tree):
            if isinstance(node, ast.FunctionDef):
                calls = [call for call in node.decorator_list if isinstance(call, ast.Call)]
                found += [(path, node, call) for call in calls if getattr(call.func, "id", "") in names]
    return found


def _names_of_partial_cases(tree: ast.Module) -> Iterator[str]:
    """Find the names that are defined as `partial(case, ...)`."""
    for node in tree.body:
        if isinstance(node, ast.Assign) and ast.unparse(node.value).startswith("partial(case,"):
            yield from (target.id for target in node.targets if isinstance(target, ast.Name))


def test_every_difference_that_a_case_names_is_explained() -> None:
    named = {
        word.value.value
        for _, _, call in decorators()
        for word in call.keywords
        if word.arg == "differs" and isinstance(word.value, ast.Constant) and word.value.value
    }
    explained = set(
        re.findall(r"^\| ([a-z0-9-]+) \|", (ROOT / "docs/reference/all-differences.md").read_text(), re.M)
    )
    assert named <= explained


def test_every_known_failure_is_a_case_and_has_a_reason() -> None:
    cases = {f"{path.relative_to(COMPAT)}::{function.name}" for path, function, _ in decorators()}
    for line in (COMPAT / "known_failures.txt").read_text().splitlines():
        name, _, reason = line.partition("#")
        if name.strip():
            assert name.partition("[")[0].strip() in cases
            assert reason.strip(), f"{name} has no reason"


def test_every_test_in_the_case_folders_is_a_case() -> None:
    cases = {(path, function.name) for path, function, _ in decorators()}
    assert cases
    for path in sorted((COMPAT / "cases").rglob("test_*.py")):
        for node in ast.parse(path.read_text()).body:
            if isinstance(node, ast.FunctionDef) and node.name.startswith("test_"):
                assert (path, node.name) in cases, f"{path.name}: {node.name} has no @case"


def test_every_api_has_a_well_formed_request() -> None:
    """An API without such a request must be listed with a reason."""
    from pykbroker_conformance.cases.schema.requests import BUILDERS, CONTROLLERS_OWN, UNUSUAL
    from pykbroker_conformance.frame import all_requests, api_name

    known = BUILDERS.keys() | CONTROLLERS_OWN | UNUSUAL.keys()
    assert {api_name(api) for api in all_requests()} == known


def test_version_sampling_covers_every_version() -> None:
    from pykbroker_conformance.frame.cases import Case
    from wire.messages.fetch import FetchRequest

    case = Case((FetchRequest,), "4-12", "fetch", "KIP-1", (), (), None, None)
    asked = [
        [check.version for check in case.checks() if not check.is_between(f"test_{number}")]
        for number in range(30)
    ]
    assert all(versions[0] == 4 and versions[-1] == 12 and len(versions) <= 4 for versions in asked)
    assert {version for versions in asked for version in versions} == {*range(4, 13)}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_known_failures_file_encodings(tmp_path: Path, encoding: str) -> None:
    """A byte order mark must not hide the first entry."""
    from pykbroker_conformance.frame import known_failures

    file = tmp_path / "known.txt"
    file.write_text("a.py::test_x  # issue 8\nb.py  # late\n", encoding, newline="\r\n")
    assert known_failures.read(file) == {"a.py::test_x": "issue 8", "b.py": "late"}
