"""`pykbroker manual`, and the references to it in messages."""

from __future__ import annotations

import re

import pytest

from tests.support.cli.fixtures import Run
from tests.support.paths import ROOT


@pytest.mark.parametrize("name", ["rotation", "rotation.md", "docs/cluster/rotation.md"])
def test_page_is_found_by_its_name_or_by_a_link(run_plain: Run, name: str) -> None:
    assert run_plain("manual", name).out == (ROOT / "docs/cluster/rotation.md").read_text(encoding="utf-8")


@pytest.mark.parametrize("name", ["settings", "generated/settings.md"])
def test_page_in_a_directory_is_found_with_or_without_the_directory(run_plain: Run, name: str) -> None:
    assert run_plain("manual", "--path", name).out == f"{ROOT / 'docs' / 'generated' / 'settings.md'}\n"


@pytest.mark.slower
def test_every_page_of_the_index_is_found_by_its_link(run_plain: Run) -> None:
    links = set(re.findall(r"\]\(([\w./-]+)[#)]", (ROOT / "docs/README.md").read_text(encoding="utf-8")))
    assert "../compat-tests/README.md" in links
    for link in links:
        assert run_plain("manual", "--path", link).out == f"{(ROOT / 'docs' / link).resolve()}\n"


@pytest.mark.parametrize(
    ("name", "path"),
    [
        ("conformance", "compat-tests/README.md"),
        ("generated/conformance", "docs/generated/conformance.md"),
        ("changelog", "CHANGELOG.md"),
    ],
)
def test_page_outside_docs_has_a_short_name(run_plain: Run, name: str, path: str) -> None:
    assert run_plain("manual", "--path", name).out == f"{ROOT / path}\n"


def test_index_is_the_default_page(run_plain: Run) -> None:
    assert run_plain("manual", "--path").out == f"{ROOT / 'docs' / 'README.md'}\n"


def test_section_ends_at_the_next_heading_of_its_level(run_plain: Run) -> None:
    headings = re.findall(r"(?m)^##+ .*", run_plain("manual", "compatibility#stored-formats").out)
    assert headings == ["## Stored formats"]


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("rotaton", "the manual has no page rotaton; did you mean rotation?"),
        ("../bench/README", "the manual has no page ../bench/README"),
        ("compatibility#x", "has no section x; it has stable-interfaces, stored-formats"),
        ("compatibility#limits", "has no section limits"),  # Several pages have it.
    ],
)
def test_unknown_page_or_section_is_reported(run_plain: Run, name: str, message: str) -> None:
    done = run_plain("manual", name)
    assert done.code == 2
    assert message in done.err


@pytest.mark.slower
def test_every_page_that_a_message_names_exists(run_plain: Run) -> None:
    source = "".join(file.read_text(encoding="utf-8") for file in (ROOT / "pykbroker").rglob("*.py"))
    names = set(re.findall(r"`pykbroker manual ([\w#/-]+)`", source))
    assert len(names) > 5
    assert [name for name in sorted(names) if run_plain("manual", name).code] == []
