"""A command that waits for a stop signal gets it, whichever thread the kernel delivers it to."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
import signal, sys, threading
from pykbroker.processes.this_process import exit_code_queue

def signal_this_thread():
    is_waiting.wait()
    signal.pthread_kill(threading.get_ident(), signal.SIGTERM)

# The other thread gets the GIL only when the main thread blocks.
sys.setswitchinterval(1000)
is_waiting = threading.Event()
with exit_code_queue() as exit_codes:
    threading.Thread(target=signal_this_thread).start()
    is_waiting.set()
    print(exit_codes.get())
"""


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no signals for threads")
def test_signal_that_another_thread_receives_ends_the_wait():
    result = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=120)
    assert (result.returncode, result.stdout, result.stderr) == (0, "0\n", "")
