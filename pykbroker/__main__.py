"""The entry point for `python -m pykbroker`, which is the same as `pykbroker`."""

from __future__ import annotations

import sys

from pykbroker.cli import main

sys.exit(main())
