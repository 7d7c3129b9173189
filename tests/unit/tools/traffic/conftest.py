"""The fixtures that run commands in this process."""

from tests.support.cli.fixtures import broker, console, module_broker, module_console, run, run_plain

__all__ = ["broker", "console", "module_broker", "module_console", "run", "run_plain"]
