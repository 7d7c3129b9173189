"""Runs a generated suite with pytest in this process, and compares what each test sees with the model."""

from __future__ import annotations

import io
import re
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, redirect_stdout
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, ClassVar, NamedTuple
from unittest.mock import patch

import pytest

from tests.programs.fixture_suites.clients import Client, observe
from tests.programs.fixture_suites.model import Consumer, Fixture, Model, Topic
from tests.programs.fixture_suites.source import files_of
from tests.programs.fixture_suites.suites import (
    BROKER,
    DYNAMIC_BROKER,
    MIXIN,
    Action,
    Code,
    Suite,
)
from tests.support.processes.socket_client import batch

UNUSED_PLUGINS = (
    "cacheprovider faulthandler doctest junitxml pastebin stepwise unraisableexception legacypath"
)
OPTIONS = ["-q", "--tb=short", "--assert=plain", "--capture=no", "-p", "pykbroker.testing.plugin"]
OPTIONS += [f"-pno:{name}" for name in UNUSED_PLUGINS.split()]
ABOUT_MARKERS = re.compile("this test uses two brokers|does not affect kafka_session_broker")
YEAR_MS = 365 * 24 * 3600 * 1000


class Finding(NamedTuple):
    """A violation of the specification."""

    kind: str
    text: str


class Difference(Exception):
    """A test has seen something else than the model, or misses what another test's reset has deleted."""


class Run:
    """One pytest session. It is a plugin of that session, and the generated code calls `fixture` and `test`.

    Attributes:
        findings: The violations of the specification.
        compared: The number of tests that were compared with the model.
        explained: The number of them that differed, for a reason that the broker gave.
        causes: The reasons that the suite has given the broker to differ.
    """

    current: ClassVar[Run]

    def __init__(self, suite: Suite) -> None:
        self.suite = suite
        self.findings: list[Finding] = []
        self.compared = self.explained = 0
        self.causes: set[str] = set()
        self._codes = {each.code.name: each.code for each in suite.fixtures}
        self._codes |= {each.name: each for each in suite.class_code}
        self._shared, self._of_mixin = Model(), Model()
        self._setups: list[Fixture] = []
        self._late: list[Callable[[], None]] = []
        self._numbers = count()
        self._warnings: list[str] = []
        self._notes: list[str] = []  # A failed test has its warnings in its report.
        self._due_warnings: set[str] = set()
        self._unflushed: list[tuple[Model, Client, str, bytes]] = []
        self._forgotten = ExitStack()

    def execute(self) -> None:
        Run.current = self
        with tempfile.TemporaryDirectory() as folder, self._forgotten:
            Path(folder, "project").mkdir()
            for name, text in files_of(self.suite).items():
                Path(folder, name).write_text(text)
            environment = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
            with (
                patch.dict("os.environ", environment),
                patch.object(sys, "path", [*sys.path]),
                patch.object(sys, "dont_write_bytecode", True),
                redirect_stdout(io.StringIO()) as output,
            ):
                pytest.main([*OPTIONS, f"{folder}/project"], plugins=[self])
            for name in [each for each in sys.modules if each.partition(".")[0] == "project"]:
                del sys.modules[name]
        if self.compared != len(self.suite.tests):
            self.findings.append(Finding("a test did not run", output.getvalue()))
        for group in sorted(self._due_warnings):
            if not any(mentions(each, group) for each in self._warnings + self._notes):
                self.findings.append(Finding("no warning for a forgotten or undeclared consumer", group))
        if not self.causes:
            self.findings += [Finding("a warning without a cause", each) for each in self._warnings]

    # --- pytest's hooks

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        by_name = {each.name: each for each in items}
        items[:] = [by_name[each.code.name] for each in self.suite.tests]

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Iterator[None]:
        self._test = next(each for each in self.suite.tests if each.code.name == item.name)
        accesses = set() if self._test.has_marker else self.suite.accesses_of(self._test)
        is_known = self.suite.always_resets or BROKER in accesses
        self._resets = is_known or DYNAMIC_BROKER in accesses
        self._awaits_request = self._resets and not is_known
        self._own, self._differences = Model(), {}
        self._is_in_function_scope = False
        self._lost: set[str] = set()  # The topics that the report of this test must name.
        self._shared.begin_test(resets=is_known)
        return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: pytest.FixtureRequest) -> Iterator[None]:
        if request.scope == "function":
            self._begin_function_scope()
            self._awaits_request &= fixturedef.argname != BROKER
            return (yield)
        self._setups.append(self._shared.begin_fixture(request.scope))
        request.addfinalizer(partial(self._shared.end_fixture, self._setups[-1]))
        try:
            return (yield)
        finally:
            self._setups.pop()

    def pytest_runtest_teardown(self) -> None:
        self._shared.end_test(resets=self._resets)

    def pytest_warning_recorded(self, warning_message: Any) -> None:
        text = str(warning_message.message)
        if warning_message.category.__name__ == "KafkaTestWarning" and not ABOUT_MARKERS.search(text):
            self._warnings.append(text)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.failed:
            return
        if report.when != "call" or not (self._differences or self._lost):
            self.findings.append(Finding("an error", report.longreprtext))
            return
        notes = [text for title, text in report.sections if title == "Kafka warnings"]
        self._notes += [line for text in notes for line in text.splitlines() if "still running" in line]
        said, before = "\n".join(notes + self._warnings), len(self.findings)
        for text, doubts in self._differences.items():
            if not any(mentions(said, each.word) for each in doubts):
                causes = " or ".join(sorted({each.cause for each in doubts}))
                kind = f"a silent difference after {causes}" if doubts else "a difference without a cause"
                self.findings.append(Finding(kind, f"{report.head_line}: {text}\n{said}"))
        if self._differences:
            self.explained += len(self.findings) == before
        about_resets = "\n".join(
            line for text in notes for line in text.splitlines() if line.startswith("the reset")
        )
        for topic in sorted(self._lost):
            if not mentions(about_resets, topic):
                self.findings.append(
                    Finding("a silent loss in a test without a reset", f"{report.head_line}: {topic}")
                )

    def _begin_function_scope(self) -> None:
        if not self._is_in_function_scope:
            self._is_in_function_scope = True
            self._shared.begin_function_scope(resets=self._resets)
            if self._test.code.access == MIXIN:
                self._of_mixin.reset()

    # --- the generated code

    @contextmanager
    def fixture(self, name: str, broker: Any) -> Iterator[None]:
        """Run the body of a fixture, given the `Broker` or its address. The block's end is the fixture's teardown."""
        code, fixture = self._codes[name], self._setups[-1] if self._setups else None
        if name == "mixin_class":
            self._of_mixin = Model()
            fixture = self._of_mixin.begin_fixture("class")
        with ExitStack() as teardown:
            perform = self._prepare(code, broker, fixture, teardown)
            if code.thread == "late":
                self._late.append(perform)
            else:
                (in_thread if code.thread else lambda call: call())(perform)
            yield

    def test(self, broker: Any) -> None:
        """Run the body of the current test, and fail if it has begun with something else than the model."""
        self._begin_function_scope()
        model = self._model_of(self._test.code)
        # The fixtures do not notice this read.
        address = broker if isinstance(broker, str) else broker._address
        self._compare(model, address)
        self._deliver_unflushed(model, address)
        while self._late:
            in_thread(self._late.pop(0))
        with ExitStack() as teardown:
            self._prepare(self._test.code, broker, None, teardown)()
        self.compared += 1
        for each in (self._shared, self._of_mixin):
            self._due_warnings |= each.due_warnings
            self.causes |= {doubt.cause for doubts in each.doubts.values() for doubt in doubts}
        if model is self._shared and not self._resets:
            # Such a test may rely on anything that was written before, so it fails once for each loss.
            self._lost = model.lost - model.doubts.keys()
            model.lost = set()
        if self._differences or self._lost:
            raise Difference

    def _model_of(self, code: Code) -> Model:
        if code.access == MIXIN:
            return self._of_mixin
        return (
            self._own if code.access in (BROKER, DYNAMIC_BROKER) and self._test.has_marker else self._shared
        )

    def _compare(self, model: Model, address: str) -> None:
        topics, groups, users = observe(address)
        found = {
            name: f"{name} is {topics.get(name)}, not {model.topics.get(name)}"
            for name in topics.keys() | model.topics.keys()
            if topics.get(name) != model.topics.get(name)
        }
        found |= {name: f"{name} is missing" for name in (model.groups - groups) | (model.users - users)}
        found |= {name: f"{name} is left over" for name in (groups - model.groups) | (users - model.users)}
        self._differences |= {text: {*model.doubts.get(name, ())} for name, text in found.items()}
        model.topics, model.groups, model.users = topics, groups, users

    def _deliver_unflushed(self, model: Model, address: str) -> None:
        """Send the records that the previous test did not flush. They must not appear."""
        unflushed, self._unflushed = self._unflushed, []
        for origin, client, topic, records in unflushed:
            if origin is model and self._has_reset(model) and topic in model.topics:
                client.produce(topic, records)
                model.doubt("an unflushed producer", topic, word="unflushed-producer")
                self._compare(model, address)

    def _has_reset(self, model: Model) -> bool:
        return model is self._of_mixin or (model is self._shared and self._resets)

    def _prepare(
        self, code: Code, broker: Any, fixture: Fixture | None, teardown: ExitStack
    ) -> Callable[[], None]:
        """Read the address and declare, as a fixture does before it starts its thread. Return the rest of the work."""
        model = self._model_of(code)
        names = [f"{code.name}-{next(self._numbers)}" for _ in code.actions]  # Of groups and users.
        address = broker if isinstance(broker, str) else broker.bootstrap_servers if code.actions else ""
        if code.declares is not None:
            broker.share(topics=code.declares, groups=names)
            model.declare(fixture, {*code.declares, *names})
        api = None if isinstance(broker, str) else broker
        steps = Steps(self, model, address, fixture, code.thread == "late", teardown)

        def perform() -> None:
            for action, name in zip(code.actions, names, strict=True):
                if self._awaits_request and model is self._shared and self._is_in_function_scope:
                    model.doubt(
                        "a late request for kafka_broker", action.topic, name, *model.users, word=BROKER
                    )
                steps.perform(action, name, api if action.uses_api else None)

        return perform


class Steps(NamedTuple):
    """Performs the actions of one fixture or test on both the broker and the model."""

    run: Run
    model: Model
    address: str
    fixture: Fixture | None
    is_late: bool
    teardown: ExitStack

    def perform(self, action: Action, name: str, api: Any) -> None:
        """`name` is for a new group or user, and `api` is the `Broker` if the action is to use no client."""
        model, topic = self.model, action.topic
        with Client(self.address) as client:
            if action.kind == "add user":
                client.set_quota(name)
                model.add_user(name, self.fixture, self.is_late)
            elif action.kind == "remove users":
                while model.users:
                    client.set_quota(model.users.pop(), remove=True)
            elif action.kind == "delete":
                # A stock consumer would have to rejoin its group, which these clients cannot do.
                if all(each.topic != topic for each in model.consumers.values()):
                    client.call("DeleteTopics", 3, topic_names=[topic], timeout_ms=30_000)
                    model.topics.pop(topic, None)
            else:
                state = self._use_topic(action, name, client, api)
                model.put_topic(topic, state, self.fixture, self.is_late)

    def _use_topic(self, action: Action, name: str, client: Client, api: Any) -> Topic:
        """Create the topic if it is missing, perform the action, and return the topic's expected state."""
        model, topic = self.model, action.topic
        if client.metadata(topic).topics[0].error_code:
            if api is None:
                assert client.create_topic(topic, action.number) == 0
            else:
                api.create_topic(topic, action.number)
        state = model.topics.get(topic, Topic(action.number))
        if action.kind == "produce":
            if api is None:
                assert client.produce(topic, batch(b"x")).error_code == 0
            else:
                api.produce(topic, "x")
            return state._replace(end=state.end + 1)
        if action.kind == "alter":
            client.set_retention(topic, action.number * YEAR_MS)
            return state._replace(retention_ms=action.number * YEAR_MS)
        if action.kind in ("consume", "forget consumer"):
            consumer = self.run._forgotten.enter_context(Client(self.address, f"consumer-of-{name}"))
            consumer.join(name, topic)
            model.groups.add(name)
            model.consumers[name] = Consumer(topic, self.fixture, self.is_late)
            if action.kind == "consume":
                self.teardown.callback(model.consumers.pop, name)
                self.teardown.callback(consumer.leave)
        elif action.kind == "forget flush" and self.run._has_reset(model):
            producer = self.run._forgotten.enter_context(Client(self.address, "unflushed-producer"))
            producer.metadata(topic)
            self.run._unflushed.append((model, producer, topic, batch(b"late")))
            sent_ms = time.time_ns() // 1_000_000
            # Timestamps tell two tests apart only by milliseconds.
            while time.time_ns() // 1_000_000 == sent_ms:
                pass
        return state


def in_thread(call: Callable[[], None]) -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(call).result()


def mentions(text: str, word: str) -> bool:
    return re.search(rf"(?<![\w-]){re.escape(word)}(?![\w-])", text) is not None
