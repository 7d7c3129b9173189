"""The Sphinx configuration of `make docs`, which builds a site from the Markdown pages as they are in the repository.

The source directory is the root of the repository, because the manual links to pages outside docs/. The navigation is
derived from the sections of docs/README.md, so no page needs any syntax of Sphinx.
"""

from __future__ import annotations

import posixpath
import re
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[1]
INDEX = "docs/README"
START_PAGE = (
    '<!doctype html><title>pykbroker</title><meta http-equiv="refresh" content="0; url=README.html">\n'
)

project = "pykbroker"
release = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"]
extensions = ["myst_parser"]
root_doc = "README"
include_patterns = ["*.md", "docs/**.md", "bench/*.md", "compat-tests/**README.md", "tests/**/README.md"]
exclude_patterns = ["**/node_modules", "**/.cache", "**/target"]
myst_heading_anchors = 6
highlight_language = "text"
smartquotes = False  # It would turn the -- of an option into a dash.
html_theme = "furo"
html_title = f"pykbroker {release}"
html_show_copyright = False
html_copy_source = False
html_use_index = False


def pages_linked_by(text: str, directory: str) -> list[str]:
    links = re.findall(r"\]\(([\w./-]+)\.md[#)]", text)
    return list(dict.fromkeys(posixpath.normpath(f"{directory}/{link}") for link in links))


def toctree(caption: str, pages: list[str]) -> str:
    lines = ["", "```{toctree}", ":hidden:"]
    if caption:
        lines.append(f":caption: {caption}")
    lines += [f"/{page}" for page in pages]
    return "\n".join([*lines, "```", ""])


def navigation() -> str:
    """Return one table of contents for each section of the manual's index."""
    index = (ROOT / f"{INDEX}.md").read_text(encoding="utf-8")
    tables = [toctree("", [INDEX])]
    for section in re.split(r"(?m)^## ", index)[1:]:
        caption, _, body = section.partition("\n")
        tables.append(toctree(caption, pages_linked_by(body, "docs")))
    return "".join(tables)


def adapt_page(_app: Any, name: str, source: list[str]) -> None:
    """Add the navigation to the start page, and remove from the other pages the link that it replaces."""
    text = re.sub(r"\A\[Manual\]\(\S+\)\n", "\n", source[0])
    # Drawing these state diagrams would need a script from another site. Their source is a readable list of transitions.
    text = text.replace("```mermaid\n", "```text\n")
    if name == root_doc:
        text += navigation()
    else:
        text = f"---\norphan: true\n---\n{text}"  # A page may be reachable by links alone.
    source[0] = text


def unlink_directories(app: Any, doctree: Any) -> None:
    """Keep only the text of a link to a directory of the repository, because the site has no such listings."""
    page_directory = (ROOT / app.env.docname).parent
    for node in list(doctree.findall(lambda node: node.tagname == "pending_xref")):
        if (page_directory / node["reftarget"]).is_dir():
            node.replace_self(node.children)


def write_start_page(app: Any, error: Exception | None) -> None:
    if error is None:
        Path(app.outdir, "index.html").write_text(START_PAGE, encoding="utf-8")


def setup(app: Any) -> None:
    app.connect("source-read", adapt_page)
    app.connect("doctree-read", unlink_directories)
    app.connect("build-finished", write_start_page)
