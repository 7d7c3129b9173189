"""The probes of tests/programs/conformance/gaps record the branches that run, and lead to the covering checks."""

from __future__ import annotations

import runpy
import sys
from types import SimpleNamespace

from tests.programs.conformance.gaps.checks import RecordedCheck, covering_checks, unreached_branches
from tests.programs.conformance.gaps.probes import instrument, load_probes

FILE = "pykbroker/core/example.py"
SOURCE = '''\
"""An example."""
from __future__ import annotations
LIMIT = 0
def sign(text):
    try:
        if int(text) > LIMIT:
            return 1
        elif int(text) < LIMIT:
            return -1
    except ValueError:
        return None
    return 0
'''


def test_probes_find_unreached_branches_and_covering_checks(tmp_path, monkeypatch):
    (tmp_path / FILE).parent.mkdir(parents=True)
    (tmp_path / FILE).write_text(SOURCE)
    instrument(tmp_path)
    probes = load_probes(tmp_path)
    checks = []
    for text in "1", "-1":
        hits = {}
        monkeypatch.setitem(sys.modules, "probe_hits", SimpleNamespace(_hits=hits))
        assert runpy.run_path(str(tmp_path / FILE))["sign"](text) == int(text)
        checks.append(RecordedCheck(text, nodes=1, seconds=0, hits=frozenset(hits)))

    unreached = {(probe.line, probe.kind) for probe in unreached_branches(probes, checks)}
    assert unreached == {(8, "false"), (10, "except")}
    covering = {
        line: {check.id for check in covering_checks(probes, checks, FILE, line)} for line in (3, 7, 8, 12)
    }
    assert covering == {3: {"1", "-1"}, 7: {"1"}, 8: {"-1"}, 12: set()}
