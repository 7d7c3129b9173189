"""The build hook that adds the C extension, the conformance suite, the manual and the Git commit to the wheel.

The extension (pykbroker/base/installation/compiling.py) is optional: without a C compiler, or if it fails, the wheel
contains plain Python. PYKBROKER_COMPILED=1 turns both cases into errors, for wheels that are distributed, and
PYKBROKER_PLAIN=1 skips the build. An editable install puts the extension into the checkout, unless it has a current one.

compat-tests/ becomes the package `pykbroker_conformance`, so that `pykbroker conformance` works without a checkout. In an
editable install, that package is a stub whose `__path__` points to the checkout. The manual is copied to
pykbroker/manual, for `pykbroker manual`. The sdist also records the commit, so that a wheel which is built from it has one.

A package index shows the README without the repository, so its relative links point to the release's tag at
PYKBROKER_REPOSITORY. Without that environment variable they become plain text.
"""

from __future__ import annotations

import os
import re
import shutil
import sys
from collections.abc import Iterable
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface

OLDEST_GLIBC = 2, 17  # the oldest manylinux tag in common use (PEP 600)

SUITE_DIRECTORY, SUITE_PACKAGE = "compat-tests", "pykbroker_conformance"
RELATIVE_LINK = re.compile(r"(?P<image>!?)\[(?P<text>[^]]*)\]\((?!\w+:|#)(?P<path>[^)]+)\)")


def manylinux_tag(modules: Iterable[bytes]) -> str | None:
    """Return the oldest manylinux tag that fits these extension modules, or None if this machine supports no such tag.

    Other Linux machines and package indexes accept only wheels with such a tag. The modules link to nothing but glibc, and
    contain the versions of the symbols that they need, such as GLIBC_2.14.
    """
    from packaging.tags import sys_tags  # noqa: PLC0415

    versions = (version for module in modules for version in re.findall(rb"GLIBC_(\d+)\.(\d+)", module))
    needed = max([OLDEST_GLIBC, *((int(major), int(minor)) for major, minor in versions)])
    tags = list(sys_tags())
    found = []
    for tag in tags:
        match = re.fullmatch(r"manylinux_(\d+)_(\d+)_\w+", tag.platform)
        if match and (tag.interpreter, tag.abi) == (tags[0].interpreter, tags[0].abi):
            found.append(((int(match[1]), int(match[2])), str(tag)))
    return min((each for each in found if each[0] >= needed), default=(needed, None))[1]


def suite_files(root: Path) -> dict[str, str]:
    """Map each file of the conformance suite to its path in the wheel, leaving out caches and build output."""
    found = {}
    for file in sorted(Path(root, SUITE_DIRECTORY).rglob("*")):
        parts = file.relative_to(root / SUITE_DIRECTORY).parts
        is_generated = any(
            part.startswith(".") or part in ("__pycache__", "node_modules", "target") for part in parts
        )
        if file.is_file() and not is_generated:
            found[str(file)] = "/".join([SUITE_PACKAGE, *parts])
    return found


def without_relative_links(readme: str, repository: str, tag: str) -> str:
    """Point the README's links and pictures to a tag of a repository on GitHub or GitLab. Without one, remove them."""

    def replace(link: re.Match[str]) -> str:
        image, text, path = link.groups()
        if not repository:
            return "" if image else text
        return f"{image}[{text}]({repository.rstrip('/')}/{'raw' if image else 'blob'}/{tag}/{path})"

    return RELATIVE_LINK.sub(replace, readme)


class IndexPage(MetadataHookInterface):
    def update(self, metadata: dict[str, Any]) -> None:
        readme = Path(self.root, "README.md").read_text(encoding="utf-8")
        repository = os.environ.get("PYKBROKER_REPOSITORY", "")
        text = without_relative_links(readme, repository, f"v{metadata['version']}")
        metadata["readme"] = {"content-type": "text/markdown", "text": text}


class WheelContents(BuildHookInterface):
    _scratch: TemporaryDirectory[str]  # holds the extension and the manual until the wheel is written

    def dependencies(self) -> list[str]:
        """Have the installer provide Cython, but only where the extension can be built."""
        compiling = self._import_compiling()
        return (
            []
            if self.target_name == "sdist" or compiling.why_unavailable()
            else [compiling.CYTHON_REQUIREMENT]
        )

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._scratch = TemporaryDirectory()
        if version != "editable":
            build_data["force_include"].update(self._write_commit())
        if self.target_name == "sdist":
            return
        if version == "editable":
            build_data["force_include_editable"][self._write_suite_stub()] = f"{SUITE_PACKAGE}/__init__.py"
            self._update_extension_in_checkout()
            return
        extension = self._build_extension()
        build_data["force_include"].update(suite_files(Path(self.root)))
        build_data["force_include"].update(self._copy_manual())
        if extension is not None:
            modules = sorted(extension.iterdir())
            for module in modules:
                build_data["force_include"][str(module)] = f"wire/records/{extension.name}/{module.name}"
            build_data["pure_python"] = False
            build_data["tag"] = manylinux_tag(module.read_bytes() for module in modules)
            build_data["infer_tag"] = build_data["tag"] is None

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._scratch.cleanup()

    def _import(self, name: str) -> ModuleType:
        if self.root not in sys.path:
            sys.path.insert(0, self.root)
        return import_module(name)

    def _import_compiling(self) -> ModuleType:
        return self._import("pykbroker.base.installation.compiling")

    def _copy_manual(self) -> dict[str, str]:
        """Copy docs/ and the other pages of its index to one directory, and map that to its path in the package.

        `force_include` can give a file only one path, and the suite's README is also part of the suite.
        """
        manual = Path(self._scratch.name, "manual")
        shutil.copytree(
            Path(self.root, "docs"), manual / "docs", ignore=shutil.ignore_patterns("__pycache__", "conf.py")
        )
        for page in self._import("pykbroker.base.installation.manual_pages").PAGES_OUTSIDE_DOCS.values():
            (manual / page).parent.mkdir(exist_ok=True)
            shutil.copy(Path(self.root, page), manual / page)
        return {str(manual): "pykbroker/manual"}

    def _write_commit(self) -> dict[str, str]:
        """Write the commit to a file, and map that to its path in the package. An unknown commit gets no file."""
        source = self._import("pykbroker.base.installation.source_commit")
        commit = source.source_commit(Path(self.root))
        if commit is None or Path(self.root, source.COMMIT_FILE).exists():  # An unpacked sdist has the file.
            return {}
        file = Path(self.root, "build", "COMMIT")
        file.parent.mkdir(exist_ok=True)
        file.write_text(commit + "\n")
        return {str(file): source.COMMIT_FILE}

    def _update_extension_in_checkout(self) -> None:
        compiling = self._import_compiling()
        if compiling.has_working_extension(Path(self.root)):
            return
        extension = self._build_extension()
        if extension is not None:
            compiling.install_extension(extension)

    def _build_extension(self) -> Path | None:
        """Return the directory of the extension, or None if it is optional and cannot be built."""
        compiling = self._import_compiling()
        reason = compiling.why_unavailable()
        if reason is None:
            try:
                return compiling.build_tested_extension(Path(self._scratch.name))
            except (compiling.BuildError, OSError) as error:
                reason = str(error)
        if os.environ.get("PYKBROKER_COMPILED") == "1":
            raise RuntimeError(f"PYKBROKER_COMPILED=1 is set, but the C extension cannot be built: {reason}")
        self.app.display_warning(f"Using plain Python, because the C extension cannot be built: {reason}")
        return None

    def _write_suite_stub(self) -> str:
        """Write the `__init__.py` that makes compat-tests/ importable, whose own name is not a valid package name."""
        file = Path(self.root, "build", SUITE_PACKAGE + ".py")
        file.parent.mkdir(exist_ok=True)
        file.write_text(f"__path__ = [{str(Path(self.root, SUITE_DIRECTORY))!r}]\n")
        return str(file)
