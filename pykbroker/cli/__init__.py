"""The `pykbroker` command line. commands.py lists the commands, whose modules are in one folder per subject.

Exit codes: 0 for success, 1 if a broker rejected the request, 2 for a usage error, 64 to 78 (sysexits) if startup
failed or no broker responded, and 130 for Ctrl-C. The reason is one line on standard error, taken from a StartError.
Any function in this package may raise that, so docstrings mention only other errors.
"""

from __future__ import annotations

import errno
import io
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress

if os.getpid() == 1:
    # PID 1 receives only the signals that it handles, so `docker stop` would otherwise wait for its timeout.
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))

if (on_interrupt := signal.getsignal(signal.SIGINT)) is signal.default_int_handler:
    # Let Ctrl-C during the following imports end the process without a traceback.
    with suppress(ValueError):  # raised if this module is imported outside the main thread
        signal.signal(signal.SIGINT, signal.SIG_DFL)

from pykbroker.base.installation.name_clashes import prefer_own_packages

prefer_own_packages()

import click  # noqa: E402

from pykbroker.base.program_log import prepare_standard_streams, print_line  # noqa: E402
from pykbroker.cli.commands import commands  # noqa: E402
from pykbroker.cli.common.exit_codes import INTERRUPTED, run_reporting_errors  # noqa: E402
from pykbroker.cli.servers.container import container_arguments  # noqa: E402

if on_interrupt is signal.default_int_handler:
    with suppress(ValueError):
        signal.signal(signal.SIGINT, on_interrupt)

OUTPUT_ERRORS = errno.EPIPE, errno.ENOSPC, errno.EDQUOT, errno.EIO
"""The errors of a standard output whose reader has exited, whose disk is full, or whose terminal is closed."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command line, by default that of this process, and return the exit code."""
    return run_reporting_errors(lambda: dispatch(list(sys.argv[1:] if arguments is None else arguments)))


def dispatch(arguments: Sequence[str]) -> int:
    prepare_standard_streams()
    if arguments[:1] == ["container"]:
        arguments = container_arguments(arguments[1:])
    return run_click(arguments)


def run_click(arguments: Sequence[str]) -> int:
    """Run a Click command, and handle a failure to write its output."""
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.errors == "strict":
        sys.stdout.reconfigure(errors="backslashreplace")  # The terminal's encoding may lack a character.
    try:
        exit_code = call_click(arguments)
        if sys.stdout is not None:
            sys.stdout.flush()
    except OSError as error:
        if error.errno not in OUTPUT_ERRORS:
            raise
        discard_output(1)
        if error.errno != errno.EPIPE:  # EPIPE is normal, as in `pykbroker settings | head`.
            print_line(sys.stderr, f"pykbroker: cannot write to standard output: {error.strerror}")
        return 1
    return exit_code


def call_click(arguments: Sequence[str]) -> int:
    """Run a Click command and return its exit code. Raise OSError if standard output fails."""
    try:
        result = commands.main(list(arguments), prog_name="pykbroker", standalone_mode=False, obj=main)
    except click.exceptions.Exit as early_exit:
        return early_exit.exit_code
    except click.ClickException as error:
        try:
            error.show()
        except OSError:
            discard_output(2)
        return error.exit_code
    except click.Abort:
        return INTERRUPTED
    return result if isinstance(result, int) else 0


def discard_output(descriptor: int) -> None:
    """Send a failed standard stream to the null device, because a failed flush at exit would change the exit code."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), descriptor)
