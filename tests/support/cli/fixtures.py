"""Fixtures that run pykbroker commands in the test process, against a broker in one of its threads.

The tests of a module share the broker, which is cleared before each test.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from pykbroker import cli
from pykbroker.testing import Broker

if TYPE_CHECKING:
    from pykbroker.tools.console.listener import ConsoleListener


class CommandResult(NamedTuple):
    """The exit code and the output of a command."""

    code: int
    out: str
    err: str

    @property
    def json(self) -> Any:
        return json.loads(self.out)


Run = Callable[..., CommandResult]


@pytest.fixture(scope="module")
def module_broker() -> Iterator[Broker]:
    """A broker whose retention never runs. Its first pass, after 30 s, would delete the tests' old records.

    The members of its groups send heartbeats often, so that they learn of their assignments at once.
    """
    heartbeats = {
        f"group.{kind}.{limit}heartbeat.interval.ms": 200
        for kind in ("consumer", "share")
        for limit in ("", "min.")
    }
    with Broker({"log.initial.task.delay.ms": 86_400_000, **heartbeats}) as broker:
        yield broker


@pytest.fixture
def broker(module_broker: Broker) -> Broker:
    module_broker.clear()
    return module_broker


@pytest.fixture
def run_plain(
    capfdbinary: pytest.CaptureFixture[bytes], monkeypatch: pytest.MonkeyPatch, tmp_path: Any
) -> Run:
    """Run a command line unchanged. Its standard input is a file with the content `stdin`."""

    def run(*arguments: str, stdin: bytes = b"") -> CommandResult:
        (tmp_path / "stdin").write_bytes(stdin)
        with open(tmp_path / "stdin") as file:
            monkeypatch.setattr("sys.stdin", file)
            code = cli.main(arguments)
        out, err = capfdbinary.readouterr()
        return CommandResult(code, out.decode(), err.decode())

    return run


@pytest.fixture
def run(run_plain: Run, broker: Broker) -> Run:
    """Run a command line with --bootstrap-server set to the test's broker."""

    def run_with_broker(*arguments: str, stdin: bytes = b"") -> CommandResult:
        return run_plain(*arguments, "--bootstrap-server", broker.bootstrap_servers, stdin=stdin)

    return run_with_broker


@pytest.fixture(scope="module")
def module_console(module_broker: Broker) -> Iterator[ConsoleListener]:
    """The web console, with write access."""
    from pykbroker.tools.console.client_pool import ClientPool
    from pykbroker.tools.console.listener import ConsoleListener
    from pykbroker.tools.console.routes import ConsoleApi

    with ClientPool(module_broker.bootstrap_servers) as clients:
        api = ConsoleApi(clients, module_broker.requests, may_write=True)
        with ConsoleListener(lambda: api, 0) as console:
            yield console


@pytest.fixture
def console(module_console: ConsoleListener, broker: Broker) -> ConsoleListener:
    return module_console
