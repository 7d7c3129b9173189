"""Threads for a broker that runs inside another program, possibly under a debugger."""

from __future__ import annotations

from threading import Thread


class DaemonThread(Thread):
    """A daemon thread that keeps running while a debugger suspends the others.

    Debuggers based on pydevd (PyCharm, VS Code) suspend every thread that they trace, and `pydev_do_not_trace` opts out.
    """

    pydev_do_not_trace = True

    def __init__(self, *args: object, **kwargs: object) -> None:
        super().__init__(*args, **kwargs, daemon=True)  # type: ignore[arg-type]
