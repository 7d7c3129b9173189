"""A process uses the C extension unless that is disabled."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from pykbroker.base.installation import compiling


@pytest.mark.parametrize("plain", ["", "1"])
def test_extension_is_imported_unless_disabled(plain: str) -> None:
    expected = compiling.extension_path(compiling.PACKAGE).exists() and not plain
    program = "from wire.records import parsing; print(parsing.IS_COMPILED)"
    environ = os.environ | {"PYKBROKER_PLAIN": plain}
    assert subprocess.check_output([sys.executable, "-c", program], env=environ, text=True) == f"{expected}\n"
