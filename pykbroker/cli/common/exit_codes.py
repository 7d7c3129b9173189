"""Turns the errors that end a command into a message and an exit code."""

from __future__ import annotations

import sys
from collections.abc import Callable

from pykbroker.base.program_log import print_line
from pykbroker.base.text.terminal import escape_line
from pykbroker.errors import StartError

INTERRUPTED = 130


def run_reporting_errors(command: Callable[[], int]) -> int:
    """Run a command and return its exit code. Print a StartError as one line on standard error."""
    try:
        return command()
    except* KeyboardInterrupt:  # A nursery may wrap either in an exception group.
        exit_code = INTERRUPTED
    except* StartError as group:
        error: BaseException = group
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        assert isinstance(error, StartError)
        print_line(sys.stderr, f"pykbroker: {escape_line(str(error))}")
        exit_code = error.exit_code
    return exit_code
