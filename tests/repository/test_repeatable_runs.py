"""A test's result depends on SEED, and not on the other tests or on the caller's environment variables."""

import re
import shutil
import subprocess

import pytest

from tests.support.paths import ROOT

pytest_plugins = ["pytester"]

RANDOM_TESTS = """
    import random
    import pytest, trio
    from hypothesis import given, strategies
    from tests.support.seeds import seeded_random, seeded_world

    async def task_order():
        order = []
        async def record(number):
            order.append(number)
        async with trio.open_nursery() as nursery:
            for number in range(20):
                nursery.start_soon(record, number)
        return order

    def examples():
        drawn = []
        given(strategies.integers())(lambda number: drawn.append(number))()
        return drawn

    def choices():
        return {
            "trio": trio.run(task_order),
            "world": seeded_world().run(task_order),
            "hypothesis": examples(),
            "global": random.random(),
            "own": seeded_random().random(),
            "hash": hash("text"),
        }

    def test_earlier():
        import wire.errors  # Hypothesis would draw its constants.
        choices()

    @pytest.mark.parametrize("name", ["it's $quoted"])
    def test_failing(name):
        for source, value in choices().items():
            print("choice of", source, value)
        pytest.fail("on purpose")
"""


@pytest.fixture
def checkout(pytester):
    shutil.copy(ROOT / "conftest.py", pytester.path)
    return pytester


def choices_in(output):
    return dict(re.findall(r"^choice of (\w+) (.+)", str(output), re.MULTILINE))


@pytest.mark.slower
def test_printed_command_repeats_every_choice_and_another_seed_changes_each(checkout, monkeypatch):
    checkout.makepyfile(test_random=RANDOM_TESTS)
    monkeypatch.setenv("SEED", "7")
    first = checkout.runpytest_subprocess("-n", "1", "test_random.py")
    choices = choices_in(first.stdout)
    assert len(choices) == 6

    monkeypatch.setenv("SEED", "8")
    [command] = [line for line in first.outlines if line.startswith("SEED=7 ")]
    repeated = subprocess.run(command, shell=True, capture_output=True, text=True)
    assert "collected 1 item" in repeated.stdout
    assert choices_in(repeated.stdout) == choices

    other_choices = choices_in(checkout.runpytest_subprocess("-n1").stdout)
    assert [source for source in choices if other_choices[source] == choices[source]] == []


def test_invalid_seed_stops_the_run(checkout, monkeypatch):
    monkeypatch.setenv("SEED", "new")
    result = checkout.runpytest_subprocess()
    assert result.ret != 0
    assert "SEED=new is not a number" in str(result.stderr)


def test_no_test_uses_an_unseeded_generator():
    unseeded = re.compile(r"Random\(\)|\burandom\(|\buuid4\(|derandomize=(True)")
    files = (ROOT / "tests").rglob("test_*.py")
    assert [file for file in files if unseeded.search(file.read_text())] == []


def test_callers_variables_are_hidden_and_only_downloads_use_the_proxy(checkout, monkeypatch):
    monkeypatch.setenv("KAFKA_NUM_PARTITIONS", "3")
    monkeypatch.setenv("PYKBROKER_KILL_ROUNDS", "3")
    monkeypatch.setenv("https_proxy", "http://proxy.invalid")
    offline = """
        import os, urllib.request
        assert "KAFKA_NUM_PARTITIONS" not in os.environ
        assert "https_proxy" not in os.environ
        assert "PYKBROKER_KILL_ROUNDS" in os.environ

        def test_offline():
            assert urllib.request.getproxies_environment() == {}
    """
    downloading = """
        import urllib.request

        def test_downloading():
            assert urllib.request.getproxies_environment()["https"] == "http://proxy.invalid"
            assert urllib.request.proxy_bypass_environment("127.0.0.1:8081")
    """
    checkout.makepyfile(**{"tests/unit/test_offline": offline, "tests/apache/test_downloading": downloading})
    shutil.copy(ROOT / "tests/conftest.py", checkout.path / "tests")
    checkout.runpytest_subprocess("-n1").assert_outcomes(passed=2)
