"""The fixtures that run commands in this process."""

import gc

import pytest

from tests.support.cli.fixtures import broker, console, module_broker, module_console, run, run_plain

__all__ = ["broker", "console", "module_broker", "module_console", "run", "run_plain"]


@pytest.fixture(autouse=True)
def end_clients():
    """End the client of a failed command, which a reference cycle keeps alive. It would recreate its topic later."""
    yield
    gc.collect()
