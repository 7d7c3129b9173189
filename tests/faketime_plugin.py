"""A pytest plugin for a run under Debian's faketime (.ci/run): `-p tests.faketime_plugin`.

libfaketime 0.9.10 hands clock_nanosleep a wrong time where it is asked to sleep until a moment of the monotonic clock, as
Python's time.sleep does; the call then fails with EINVAL. select waits as well, and is left alone.
"""

import select
import time

time.sleep = lambda seconds: select.select([], [], [], seconds) and None
