"""`pykbroker manual`: print a page of the manual, which is installed with the package."""

from __future__ import annotations

import re
from pathlib import Path

import click

from pykbroker.base.installation.manual_pages import PAGES_OUTSIDE_DOCS, manual_root
from pykbroker.base.text.words import closest_name
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, flag
from pykbroker.tools.client.errors import CommandError

INDEX = "README"


@command(
    "pykbroker manual",
    "pykbroker manual rotation",
    "pykbroker manual failures#replace-a-failed-disk",
    "pykbroker manual --path",
)
def manual(
    page: str = argument(default=INDEX),
    path: bool = flag("Print the path of the page's Markdown file instead."),
) -> None:
    """Print a page of the manual, or one section of it. Without a page, print the index."""
    name, _, anchor = page.partition("#")
    file = find_page(name)
    if path:
        click.echo(file)
    elif not anchor:
        click.echo(file.read_text(encoding="utf-8").encode(), nl=False)
    else:
        click.echo(find_section(file, anchor, name).encode(), nl=False)


def find_page(name: str) -> Path:
    """Return the file of a page, or raise CommandError.

    The name of a directory stands for its index, and a page in a directory is also found without the directory. The
    pages outside docs/ are found by their short names, and by the links of the index.
    """
    name = name.removeprefix("docs/").removesuffix(".md")
    root = manual_root() / "docs"
    pages = {
        file.relative_to(root).with_suffix("").as_posix().removesuffix(f"/{INDEX}"): file
        for file in root.rglob("*.md")
    }
    pages = {each.rpartition("/")[2]: file for each, file in pages.items()} | pages
    for short_name, path in PAGES_OUTSIDE_DOCS.items():
        link = "../" + path.removesuffix(".md")
        pages[short_name] = root.parent / path
        pages[link] = root.parent / path
    if found := pages.get(name) or pages.get(name.removesuffix(f"/{INDEX}")):
        return found
    closest = closest_name(name, list(pages))
    hint = f"did you mean {closest}?" if closest else "`pykbroker manual` lists the pages"
    raise CommandError(f"the manual has no page {name}; {hint}", exit_code=2)


def find_section(file: Path, anchor: str, page: str) -> str:
    """Return the text of a page's section, or raise CommandError."""
    own = sections(file)
    if anchor in own:
        return own[anchor]
    names = ", ".join(list(own)[1:])
    raise CommandError(f"the page {page} has no section {anchor}; it has {names}", exit_code=2)


def sections(file: Path) -> dict[str, str]:
    """Return the text of each section, including its subsections, by its link anchor."""
    text = file.read_text(encoding="utf-8")
    headings = [
        (found.start(), len(found[1]), re.sub(r"[^\w\- ]", "", found[2].lower()).replace(" ", "-"))
        for found in re.finditer(
            r"(?ms)^ *```.*?^ *```|^(#+) ([^\n]+)", text
        )  # A code block has no headings.
        if found[1]
    ]
    texts: dict[str, str] = {}
    for index, (start, level, name) in enumerate(headings):
        end = next((at for at, each, _ in headings[index + 1 :] if each <= level), len(text))
        texts.setdefault(name, text[start:end])
    return texts
