"""A broker without peers imports neither the background scan nor the repair."""

from __future__ import annotations

import subprocess
import sys

PRINT_IMPORTED = "print([name for name in sys.modules if '.repair.' in name or 'uncached_reads' in name])"


def imported_by(program: str) -> str:
    command = [sys.executable, "-c", f"import sys; {program}; {PRINT_IMPORTED}"]
    return subprocess.check_output(command, text=True).strip()


def test_test_broker_does_not_import_the_scan() -> None:
    assert imported_by("from pykbroker.testing import Broker; Broker().stop()") == "[]"


def test_late_imports_of_a_broker_without_peers_skip_the_scan() -> None:
    program = (
        "import trio, trio.testing; from pykbroker.assembly.late_imports import import_remaining;"
        "from pykbroker.testing.simulated.threads import InlineThreads;"
        "trio.run(import_remaining, InlineThreads(), False, clock=trio.testing.MockClock(autojump_threshold=0));"
        "assert 'pykbroker.server.upkeep.log_cleaner' in sys.modules"
    )
    assert imported_by(program) == "[]"
