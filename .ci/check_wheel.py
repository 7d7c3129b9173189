"""Asks auditwheel whether a wheel with the C extension runs on every Linux that its name promises: a part of `make dist`.

python .ci/check_wheel.py dist/pykbroker-...-manylinux_2_17_x86_64.whl
"""

from __future__ import annotations

import json
import re
import subprocess
import sys


def glibc_of(name: str) -> tuple[int, int]:
    match = re.search(r"manylinux_(\d+)_(\d+)", name)
    assert match, f"{name} says nothing of the C library, and no package index takes it"
    return int(match[1]), int(match[2])


def main(wheel: str) -> None:
    show = [sys.executable, "-m", "auditwheel", "show", "--json", wheel]
    found = json.loads(subprocess.run(show, stdout=subprocess.PIPE, check=True).stdout)["overall_tag"]
    assert glibc_of(found) <= glibc_of(wheel), f"{wheel} needs {found}"
    print(f"{wheel} runs where its name says")


if __name__ == "__main__":
    main(sys.argv[1])
