"""A command that waits for a stop signal gets it, whichever thread the kernel delivers it to."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no signals for threads")

PRELUDE = """
import os, signal, sys, threading

def signal_another_thread(number, after):
    def signal_this_thread():
        after()
        signal.pthread_kill(threading.get_ident(), number)

    # The other thread gets the GIL only when the main thread blocks.
    sys.setswitchinterval(1000)
    threading.Thread(target=signal_this_thread).start()

is_waiting = threading.Event()
"""

SERVER = """
from pykbroker.base.processes.this_process import exit_code_queue

with exit_code_queue() as exit_codes:
    signal_another_thread(signal.SIGTERM, is_waiting.wait)
    is_waiting.set()
    print(exit_codes.get())
"""

FOREGROUND_COMMAND = """
from pykbroker.base.processes.foreground import run_in_foreground

reader, writer = os.pipe()
os.set_inheritable(writer, True)
signal_another_thread(signal.SIGTERM, lambda: os.read(reader, 1))
command = [sys.executable, "-c", f"import os, signal; os.write({writer}, b'x'); signal.pause()"]
print(run_in_foreground(command, os.environ, lambda: None).status)
"""

TAP = """
from pykbroker.tools.traffic.viewer import Viewer

viewer = Viewer(None)
signal.signal(signal.SIGINT, signal.default_int_handler)
signal_another_thread(signal.SIGINT, is_waiting.wait)
try:
    is_waiting.set()
    viewer.run()
except KeyboardInterrupt:
    print("interrupted")
"""


@pytest.mark.parametrize(
    ("program", "output"),
    [(SERVER, "0\n"), (FOREGROUND_COMMAND, "143\n"), (TAP, "interrupted\n")],
    ids=["server", "foreground command", "tap"],
)
def test_signal_that_another_thread_receives_ends_the_wait(program, output):
    command = [sys.executable, "-c", PRELUDE + program]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert (result.returncode, result.stdout, result.stderr) == (0, output, "")
