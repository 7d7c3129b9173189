"""The source of cases, which failure messages quote."""

from __future__ import annotations

import ast
from functools import cache
from pathlib import Path


@cache
def parse_file(file: Path) -> ast.Module:
    return ast.parse(file.read_text(encoding="utf-8"))


def statement_at(file: Path, line: int) -> str:
    """Return the statement at this line, joined into one line. pytest's own lookup scans all modules and is slow."""
    first, last = span_at(file, line)
    return " ".join(" ".join(_statements(file)[0][first - 1 : last]).split())


def span_at(file: Path, line: int) -> tuple[int, int]:
    """Return the first and the last line of the simple statement at this line."""
    return max((span for span in _statements(file)[1] if span[0] <= line <= span[1]), default=(line, line))


@cache
def _statements(file: Path) -> tuple[list[str], list[tuple[int, int]]]:
    """Return a file's lines, and the first and last line number of each simple statement."""
    nodes = [n for n in ast.walk(parse_file(file)) if isinstance(n, ast.stmt) and not hasattr(n, "body")]
    lines = file.read_text(encoding="utf-8").splitlines()
    return lines, [(node.lineno, node.end_lineno or node.lineno) for node in nodes]
