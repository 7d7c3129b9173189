"""Every name that a release has promised still exists (docs/compatibility.md)."""

from __future__ import annotations

import subprocess
import sys

from tests.repository.public_api.record import promised_names, public_names
from tests.support.paths import ROOT


def test_promised_names_still_exist() -> None:
    assert promised_names() - public_names() == set()


def test_importing_wire_and_zk_loads_none_of_their_modules() -> None:
    program = (
        "import sys, wire, zk; print([name for name in sys.modules if name.startswith(('wire.', 'zk.'))])"
    )
    assert subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True).strip() == "[]"
