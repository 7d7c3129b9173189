"""The README's Python examples pass in a project of their own."""

from tests.support.paths import ROOT
from tests.support.processes.doc_examples import blocks

pytest_plugins = ["pytester"]


def test_readme_examples_pass(pytester):
    pytester.makepyfile(*blocks((ROOT / "README.md").read_text(encoding="utf-8"), "python"))
    pytester.runpytest_subprocess("-p", "no:hypothesispytest").assert_outcomes(passed=1)
