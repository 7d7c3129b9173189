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
DIAGRAM_STYLE = """
node [shape=box, style=rounded, fontname=Helvetica, fontsize=11]
start [shape=point, width=0.15]
end [shape=point, width=0.12, peripheries=2]
"""
TABLE = re.compile(r"(?s)<table.*?</table>")
# The lookahead excludes the words inside a tag, such as a link's target.
LONG_WORD = re.compile(r"[\w./,]{20,}(?=[^<>]*<)")

project = "pykbroker"
release = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"]
extensions = ["myst_parser", "sphinx.ext.graphviz"]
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
html_static_path = ["site"]
html_css_files = ["manual.css"]
graphviz_output_format = "svg"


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


def graphviz_diagram(block: re.Match[str]) -> str:
    """Translate a Mermaid state diagram for Graphviz, because Mermaid would need a script from another site."""
    kind, *transitions = block[1].splitlines()
    if kind != "stateDiagram-v2":
        raise ValueError(f"cannot draw a Mermaid diagram of the kind {kind!r}")
    edges = []
    for transition in transitions:
        states = re.fullmatch(r"\s*(\w+|\[\*\]) --> (\w+|\[\*\])", transition)
        if states is None:
            raise ValueError(f"cannot draw the transition {transition!r}")
        source = states[1].replace("[*]", "start")
        target = states[2].replace("[*]", "end")
        edges.append(f"{source} -> {target}")
    return "\n".join(["```{digraph} states", ":align: center", DIAGRAM_STYLE, *edges, "```"])


def adapt_page(_app: Any, name: str, source: list[str]) -> None:
    """Add the navigation to the start page, and remove from the other pages the link that it replaces."""
    text = re.sub(r"\A\[Manual\]\(\S+\)\n", "\n", source[0])
    text = re.sub(r"(?s)```mermaid\n(.*?)```", graphviz_diagram, text)
    if name == root_doc:
        text += navigation()
    else:
        # A page may be reachable by links alone. Its contents omit the fourth level, which has every setting.
        text = f"---\norphan: true\ntocdepth: 3\n---\n{text}"
    source[0] = text


def unlink_directories(app: Any, doctree: Any) -> None:
    """Keep only the text of a link to a directory of the repository, because the site has no such listings."""
    page_directory = (ROOT / app.env.docname).parent
    for node in list(doctree.findall(lambda node: node.tagname == "pending_xref")):
        if (page_directory / node["reftarget"]).is_dir():
            node.replace_self(node.children)


def with_break_points(word: re.Match[str]) -> str:
    """Allow a line break after each separator of a name, and between the words of a name in camel case."""
    return re.sub(r"(?<=[_./,])|(?<=[a-z])(?=[A-Z])", "<wbr>", word[0])


def narrow_tables(_app: Any, _name: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Let long names wrap in tables, where they would push the last columns out of sight."""
    if "body" in context:
        context["body"] = TABLE.sub(lambda table: LONG_WORD.sub(with_break_points, table[0]), context["body"])


def collapsible_section(section: re.Match[str]) -> str:
    caption, links = section.groups()
    state = " open" if "current-page" in links else ""
    return f"<details{state}><summary>{caption}</summary>{links}</details>"


def collapse_sidebar(_app: Any, name: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Show only the links of the current page's section. Furo itself collapses pages, but not captions."""
    section = r'(?s)<p class="caption"[^>]*>(.*?)</p>\s*(<ul.*?</ul>)'
    sidebar, count = re.subn(section, collapsible_section, context["furo_navigation_tree"])
    if count == 0:
        raise ValueError(f"found no section in the sidebar of {name}")
    context["furo_navigation_tree"] = sidebar


def add_search_ranking(app: Any, name: str, *_details: Any) -> None:
    if name == "search":
        app.add_js_file("search.js")


def write_start_page(app: Any, error: Exception | None) -> None:
    if error is None:
        Path(app.outdir, "index.html").write_text(START_PAGE, encoding="utf-8")


def setup(app: Any) -> None:
    app.connect("source-read", adapt_page)
    app.connect("doctree-read", unlink_directories)
    app.connect("html-page-context", narrow_tables)
    # Furo builds the sidebar at the default priority of 500.
    app.connect("html-page-context", collapse_sidebar, priority=600)
    app.connect("html-page-context", add_search_ranking)
    app.connect("build-finished", write_start_page)
