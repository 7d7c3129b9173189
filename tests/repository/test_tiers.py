"""Every test is in exactly one tier, unit tests start no process or cluster, and CI skips only the listed tests."""

import re
import shutil
import sys

import pytest

from tests import skips
from tests.support.paths import ROOT
from tests.tiers import tier_of_path

pytest_plugins = ["pytester"]


@pytest.fixture
def checkout(pytester):
    """A project with this checkout's rules for tiers, and no tests."""
    rules = (
        "conftest.py",
        "tests/tiers.py",
        "tests/skips.py",
        "tests/support/paths.py",
        "tests/unit/conftest.py",
    )
    for name in rules:
        (pytester.path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, pytester.path / name)
    return pytester


def test_every_test_file_is_in_a_tier():
    """pytest does not even look at most other places."""
    folders = "pykbroker", "wire", "zk", "bench", "docs", "tests", "compat-tests"
    files = [
        *ROOT.glob("test_*.py"),
        *(file for name in folders for file in (ROOT / name).rglob("test_*.py")),
    ]
    assert [file for file in files if not tier_of_path(file) and "node_modules" not in file.parts] == []


def test_folders_of_unit_tests_mirror_the_source():
    unit = ROOT / "tests/unit"
    folders = {file.parent.relative_to(unit) for file in unit.rglob("test_*.py")}
    assert [
        each for each in folders if not any((top / each).is_dir() for top in (ROOT, ROOT / "pykbroker"))
    ] == []


@pytest.mark.parametrize(
    ("tier", "expected"),
    [
        ("fast", ["unit plain", "unit seeds[0]", "unit names[b]"]),
        (
            "slow",
            [
                "processes plain",
                "processes seeds[0]",
                "processes names[b]",
                "unit marked",
                "unit seeds[1]",
                "unit names[a]",
            ],
        ),
        ("long", ["processes marked", "processes seeds[1]", "processes names[a]"]),
    ],
)
def test_marker_moves_a_test_to_the_next_tier(checkout, tier, expected):
    source = """
        import pytest

        def test_plain(): pass

        @pytest.mark.slower
        def test_marked(): pass

        @pytest.mark.slower(keep=1)
        @pytest.mark.parametrize("seed", range(2))
        def test_seeds(seed): pass

        @pytest.mark.slower(keep=["b"])
        @pytest.mark.parametrize("name", "ab")
        def test_names(name): pass
    """
    checkout.makepyfile(**{"tests/unit/test_unit": source, "tests/processes/test_processes": source})
    result = checkout.runpytest_subprocess(f"--tier={tier}", "--collect-only", "-q")
    found = re.findall(r"test_(\w+).py::test_(.+)", str(result.stdout))
    assert [f"{folder} {name}" for folder, name in found] == expected


def test_unknown_parameter_set_to_keep_stops_the_run(checkout):
    source = """
        import pytest

        @pytest.mark.slower(keep=["a", "renamed"])
        @pytest.mark.parametrize("name", "ab")
        def test_names(name): pass
    """
    checkout.makepyfile(**{"tests/processes/test_one": source})
    shutil.copy(ROOT / "tests/conftest.py", checkout.path / "tests")
    result = checkout.runpytest_subprocess("--tier=slow")
    result.assert_outcomes(errors=1)
    assert "test_names has no parameter sets ['renamed'] to keep" in str(result.stdout)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("tier", ["fast", "slow"])
def test_test_outside_the_tiers_stops_the_run(checkout, tier):
    checkout.makepyfile(**{"tests/new/test_one": "def test_one(): pass"})
    result = checkout.runpytest_subprocess(f"--tier={tier}", "-n1")
    assert result.ret != 0
    assert "test_one.py" in f"{result.stdout}{result.stderr}"
    assert "is in no tier" in f"{result.stdout}{result.stderr}"


def test_unit_test_with_a_process_or_a_cluster_fails(checkout):
    source = """
        import pytest, subprocess, sys
        from pykbroker.testing import Broker, Cluster

        def test_one_broker():
            with Broker() as broker:
                broker.faults.restart()

        def test_process():
            subprocess.run([sys.executable, "-V"])

        @pytest.fixture(scope="module")
        def child():
            subprocess.run([sys.executable, "-V"])

        def test_module_fixture(child):
            pass

        def test_cluster():
            with Cluster(2):
                pass
    """
    checkout.makepyfile(**{"tests/unit/test_starts": source})
    result = checkout.runpytest_subprocess("--tier=fast")
    result.assert_outcomes(passed=4, errors=3)
    result.stdout.fnmatch_lines(
        [
            "*of test_process*",
            "*starts a process*",
            "*of test_module_fixture*",
            "*starts a process*",
            "*of test_cluster*",
            "*starts a cluster*",
        ]
    )


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("workers", ["-n0", "-n1"])
@pytest.mark.parametrize(
    ("source", "is_listed"),
    [
        ("def test_one(): pytest.skip('Java is not installed')", False),
        ("@pytest.mark.skipif(True, reason='Java is not installed')\ndef test_one(): pass", False),
        ("pytest.skip('Java is not installed', allow_module_level=True)", False),
        ("def test_one(): pytest.skip('only Windows has console events')", True),
        ("@pytest.mark.xfail\ndef test_one(): assert False", True),
    ],
    ids=["call", "marker", "module", "listed", "xfail"],
)
def test_unlisted_skip_fails_only_in_ci(checkout, monkeypatch, source, is_listed, workers):
    checkout.makepyfile(test_skips=f"import pytest\n{source}", test_other="def test_other(): pass")
    assert checkout.runpytest_subprocess(workers).ret == 0
    monkeypatch.setenv(skips.VARIABLE, "1")
    result = checkout.runpytest_subprocess(workers)
    assert result.ret == (0 if is_listed else 1)
    if not is_listed:
        result.stdout.fnmatch_lines(
            ["*skips that tests/skips.py does not allow*", "test_skips.py*Java is not installed"]
        )


def test_missing_package_is_not_allowed_in_the_environment_that_must_have_it(monkeypatch):
    test, reason = "tests/manual/test_testing_pages.py::test_one", "fastapi is not installed"
    monkeypatch.setattr(sys, "prefix", "/checkout/.venv")
    assert skips.runs_elsewhere(test, reason)
    assert not skips.runs_elsewhere("tests/apache/test_tools.py::test_one", reason)
    monkeypatch.setattr(sys, "prefix", "/checkout/build/examples")
    assert not skips.runs_elsewhere(test, reason)
