"""The command line: what runs brokers (`pykbroker serve`, `cluster`, `dev` ...), and what asks them (`topic`, `group` ...).

`serve` is read without Click where its arguments are well-formed, because it has to be quick (serve.py); all else is
Click's (commands.py).

Exit codes: 0 done; 1 a broker has refused it; 2 the command line is wrong; 64 to 78 (sysexits) the broker could not start,
or none answered, with one line on stderr that says why; 130 Ctrl-C. That line is the text of a StartError, which any
function of the commands may raise: docstrings name other errors alone.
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
    # A container's first process does not get a signal that it has no handler for, and whoever stops it waits in vain.
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))

if (on_interrupt := signal.getsignal(signal.SIGINT)) is signal.default_int_handler:
    # Ctrl-C during the imports that follow ends the process, and not with a traceback.
    with suppress(ValueError):  # a program imports this in another thread
        signal.signal(signal.SIGINT, signal.SIG_DFL)

from pykbroker.name_clashes import prefer_own_packages

prefer_own_packages()

from pykbroker.cli.serve import INTERRUPTED, exit_code_of, read_serve, serve  # noqa: E402

if on_interrupt is signal.default_int_handler:
    with suppress(ValueError):
        signal.signal(signal.SIGINT, on_interrupt)

TAKES_NOTHING = errno.EPIPE, errno.ENOSPC, errno.EDQUOT, errno.EIO
"""How standard output fails: its reader is gone, its disk is full, its terminal is closed."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs a command line; without arguments the process's own. Returns the exit code."""
    return exit_code_of(lambda: dispatch(list(sys.argv[1:] if arguments is None else arguments)))


def dispatch(arguments: Sequence[str]) -> int:
    """Raises: KeyboardInterrupt."""
    from pykbroker.program_log import settle_process

    settle_process()
    if arguments[:1] == ["container"]:
        from pykbroker.cli.container import arguments_of

        arguments = arguments_of(arguments[1:])
    options = read_serve(arguments[1:]) if arguments[:1] == ["serve"] else None
    return run_click(arguments) if options is None else serve(options)


def run_click(arguments: Sequence[str]) -> int:
    """Also where what a command prints cannot be written. Raises: KeyboardInterrupt."""
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.errors == "strict":
        sys.stdout.reconfigure(errors="backslashreplace")  # for a terminal that lacks a letter
    try:
        exit_code = call_click(arguments)
        if sys.stdout is not None:
            sys.stdout.flush()
    except OSError as error:
        if error.errno not in TAKES_NOTHING:
            raise
        # What is left would have the interpreter complain at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        if error.errno != errno.EPIPE:  # then the reader has enough (settings | head)
            from pykbroker.program_log import tell

            tell(sys.stderr, f"pykbroker: standard output takes nothing: {error.strerror}")
        return 1
    return exit_code


def call_click(arguments: Sequence[str]) -> int:
    """Raises: StartError, KeyboardInterrupt, and OSError for standard output."""
    import click

    from pykbroker.cli.commands import commands

    try:
        result = commands.main(list(arguments), prog_name="pykbroker", standalone_mode=False)
    except click.exceptions.Exit as done:
        return done.exit_code
    except click.ClickException as error:
        with suppress(OSError):
            error.show()
        return error.exit_code
    except click.Abort:
        return INTERRUPTED
    return result if isinstance(result, int) else 0
