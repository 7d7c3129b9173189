"""The files of the manual, which the wheel's build hook installs and `pykbroker manual` prints."""

from __future__ import annotations

from pathlib import Path

PAGES_OUTSIDE_DOCS = {
    "overview": "README.md",
    "changelog": "CHANGELOG.md",
    "contributing": "CONTRIBUTING.md",
    "threat-model": "SECURITY.md",
    "conformance": "compat-tests/README.md",
}
"""The pages that the index links to outside docs/, by their name for `pykbroker manual`."""


def manual_root() -> Path:
    """Return the directory that contains docs/: inside the package after an installation, and otherwise the checkout."""
    package = Path(__file__).parents[2]
    installed = package / "manual"
    return installed if installed.is_dir() else package.parent
