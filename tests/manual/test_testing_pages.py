"""The Python examples of the README and of the testing guides pass, each as a test file of its own.

An example that needs a framework runs only where that is installed, as it is for `make examples`.
"""

from __future__ import annotations

import re
from importlib.util import find_spec
from pathlib import Path
from textwrap import dedent

import pytest

from tests.support.paths import ROOT

pytest_plugins = ["pytester"]

GUIDE = ROOT / "docs" / "testing/testing.md"
PAGES = [
    GUIDE,
    *(ROOT / "docs" / f"testing/{name}.md" for name in ("faults", "asyncio", "races", "consumers")),
    ROOT / "README.md",
]
# The module of each framework, and the pattern of the examples that need it. The first match counts.
FRAMEWORKS = {
    "faststream": r"^from faststream\b",
    "quixstreams": r"^from quixstreams\b",
    "fastapi": r"^from fastapi\b",
    "pytest_asyncio": r"^@pytest\.mark\.asyncio",
}


def blocks(language: str, page: Path) -> list[str]:
    found = re.findall(r"^```(\w*)\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)
    assert {name for name, _ in found} <= {"python", "toml", "yaml", "java"}, (
        "another language is not checked here"
    )
    return [text for name, text in found if name == language]


def test_java_examples_create_a_container_that_the_java_client_test_starts() -> None:
    tested = (ROOT / "tests/processes/docker/clients/java/Latest.java").read_text()
    created = [
        re.findall(r"new \w+Container\(.*?\)", text) for page in PAGES for text in blocks("java", page)
    ]
    assert created
    assert all(found and all(each in tested for each in found) for found in created)


def framework_of(block: str) -> str | None:
    return next(
        (name for name, pattern in FRAMEWORKS.items() if re.search(pattern, block, re.MULTILINE)), None
    )


@pytest.mark.parametrize("framework", [None, *FRAMEWORKS])
def test_examples_pass(pytester: pytest.Pytester, framework: str | None) -> None:
    if framework is not None and find_spec(framework) is None:
        pytest.skip(f"{framework} is not installed")
    files = [text for page in PAGES for text in blocks("python", page) if framework_of(text) == framework]
    tables = [text.splitlines() for text in blocks("toml", GUIDE)]  # Each has the same header.
    pytester.makepyprojecttoml("\n".join(tables[0][:1] + [line for each in tables for line in each[1:]]))
    pytester.makepyfile(**{f"test_{number}": text for number, text in enumerate(files)})
    result = pytester.runpytest_subprocess("-p", "no:hypothesispytest")
    count = sum(len(re.findall(r"^ *(?:async )?def test_", text, re.MULTILINE)) for text in files)
    assert count
    result.assert_outcomes(passed=count)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("right", "wrong", "failure"),
    [
        ("self.flush()  # Otherwise", "pass  #", "At index 2 diff: b'a'"),
        (
            "producer.send_offsets_to_transaction(",
            "consumer.commit(message, asynchronous=False)  #",
            "assert [[][]] ==",
        ),
        ("attempts += 1", "pass", "0 of 1 records are in orders.dlq"),
    ],
    ids=["rebalance", "crash", "dead letter"],
)
def test_consumer_example_fails_for_a_wrong_application(pytester, right, wrong, failure) -> None:
    [example] = [text for text in blocks("python", ROOT / "docs/testing/consumers.md") if right in text]
    pytester.makepyfile(example.replace(right, wrong))
    result = pytester.runpytest_subprocess("-p", "no:hypothesispytest")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([f"E *{failure}*"])


@pytest.mark.slower
def test_moved_suite_with_sasl_passes(pytester: pytest.Pytester) -> None:
    section = (ROOT / "docs/testing/move-a-suite.md").read_text().partition("## If the suite uses SASL")[2]
    pytester.makepyprojecttoml(section.partition("```toml\n")[2].partition("```")[0])
    pytester.makepyfile("""
        import pytest
        from confluent_kafka import Producer

        LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "shop"}

        @pytest.mark.parametrize("number", range(2))
        def test_produce(kafka_broker, number):
            producer = Producer(kafka_broker.client_settings() | LOGIN | {"sasl.password": "shop-secret"})
            producer.produce("orders", "a book")
            assert not producer.flush(60)
            assert len(kafka_broker.records("orders")) == 1
    """)
    pytester.runpytest_subprocess("-p", "no:hypothesispytest").assert_outcomes(passed=2, warnings=0)


def test_moved_suite_passes(pytester: pytest.Pytester) -> None:
    page = (ROOT / "docs/testing/move-a-suite.md").read_text()
    page = page[: page.index("## If the suite uses SASL")]
    examples = {name: dedent(text) for name, text in re.findall(r"```(\w+)\n(.*?) *```", page, re.DOTALL)}
    pytester.makeconftest(examples["python"])
    pytester.makepyprojecttoml(examples["toml"])
    pytester.makepyfile("""
        import os

        import pytest
        from confluent_kafka.admin import AdminClient, NewTopic

        SERVERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]

        @pytest.mark.parametrize("number", range(2))
        def test_topic(bootstrap_servers, number):
            assert bootstrap_servers == SERVERS
            admin = AdminClient({"bootstrap.servers": SERVERS})
            admin.create_topics([NewTopic("orders")])["orders"].result(30)
            metadata = admin.list_topics(timeout=30)
            assert ([*metadata.brokers], len(metadata.topics["orders"].partitions)) == ([1], 3)
    """)
    pytester.runpytest_subprocess("-p", "no:hypothesispytest").assert_outcomes(passed=2, warnings=0)
