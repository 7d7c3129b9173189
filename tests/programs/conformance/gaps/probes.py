"""Instrument a copy of the broker, so that each statement and branch sets one byte of a shared file.

coverage.py would lose the data of a broker that a case kills, and cannot know which case a broker process is serving.
"""

from __future__ import annotations

import ast
import json
from pathlib import Path
from typing import NamedTuple

PACKAGES = ("core", "api/handlers", "server/coordinators", "server/sharing")
HITS_VARIABLE = "CONFORMANCE_HITS"
STATEMENT = "statement"

_HITS_MODULE = f"""\
import mmap, os
with open(os.environ["{HITS_VARIABLE}"], "r+b") as file:
    _hits = mmap.mmap(file.fileno(), 0)
"""


class Probe(NamedTuple):
    """A statement in a function, or a branch: its `kind` is then true, false, loop, case or except."""

    file: str
    function: str
    line: int
    last_line: int
    kind: str


def source_files(root: Path) -> list[str]:
    files = [file for package in PACKAGES for file in (root / "pykbroker" / package).rglob("*.py")]
    return sorted(file.relative_to(root).as_posix() for file in files)


class _Instrumenter:
    def __init__(self, file: str, probes: list[Probe]) -> None:
        self._file = file
        self._probes = probes

    def visit(self, node: ast.AST, function: str = "") -> None:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            function = node.name
        for child in ast.iter_child_nodes(node):
            if not isinstance(child, ast.expr):
                self.visit(child, function)
        if function:
            self._probe_statements(node, function)
            self._probe_branches(node, function)

    def _probe_statements(self, node: ast.AST, function: str) -> None:
        for field in ("body", "orelse", "finalbody"):
            block = getattr(node, field, [])
            probed = []
            for statement in block:
                is_docstring = isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
                if not is_docstring:
                    probed.append(self._probe(statement, function, STATEMENT))
                probed.append(statement)
            block[:] = probed

    def _probe_branches(self, node: ast.AST, function: str) -> None:
        match node:
            case ast.If():
                node.body.insert(0, self._probe(node, function, "true"))
                node.orelse.insert(0, self._probe(node, function, "false"))
            case ast.For() | ast.AsyncFor() | ast.While():
                node.body.insert(0, self._probe(node, function, "loop"))
            case ast.match_case():
                node.body.insert(0, self._probe(node.pattern, function, "case"))
            case ast.ExceptHandler():
                node.body.insert(0, self._probe(node, function, "except"))

    def _probe(self, node: ast.stmt | ast.pattern | ast.ExceptHandler, function: str, kind: str) -> ast.stmt:
        number = len(self._probes)
        self._probes.append(Probe(self._file, function, node.lineno, node.end_lineno or node.lineno, kind))
        return ast.parse(f"_hits[{number}] = 1").body[0]


def instrument(root: Path) -> None:
    """Rewrite the measured packages under `root`, and save the list of their probes there."""
    probes: list[Probe] = []
    for file in source_files(root):
        module = ast.parse((root / file).read_text(encoding="utf-8"))
        _Instrumenter(file, probes).visit(module)
        module.body.insert(_header_length(module), ast.parse("from probe_hits import _hits").body[0])
        (root / file).write_text(ast.unparse(module), encoding="utf-8")
    (root / "probe_hits.py").write_text(_HITS_MODULE)
    (root / "probes.json").write_text(json.dumps(probes))


def _header_length(module: ast.Module) -> int:
    """Count the statements that must stay first: the docstring and the imports from `__future__`."""
    imports = [statement.module for statement in module.body if isinstance(statement, ast.ImportFrom)]
    has_docstring = ast.get_docstring(module) is not None
    return has_docstring + imports.count("__future__")


def load_probes(root: Path) -> list[Probe]:
    return [Probe(*fields) for fields in json.loads((root / "probes.json").read_text())]
