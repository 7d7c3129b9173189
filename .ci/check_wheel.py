"""Check with auditwheel that a wheel runs on every Linux that its platform tag covers. `make dist` runs this.

python .ci/check_wheel.py dist/pykbroker-...-manylinux_2_17_x86_64.whl
"""

from __future__ import annotations

import json
import re
import subprocess
import sys


def glibc_version(name: str) -> tuple[int, int]:
    match = re.search(r"manylinux_(\d+)_(\d+)", name)
    assert match, f"{name} has no manylinux tag, so package indexes would reject it"
    return int(match[1]), int(match[2])


def main(wheel: str) -> None:
    show = [sys.executable, "-m", "auditwheel", "show", "--json", wheel]
    required_tag = json.loads(subprocess.run(show, stdout=subprocess.PIPE, check=True).stdout)["overall_tag"]
    assert glibc_version(required_tag) <= glibc_version(wheel), f"{wheel} needs {required_tag}"
    print(f"{wheel} has a correct platform tag")


if __name__ == "__main__":
    main(sys.argv[1])
