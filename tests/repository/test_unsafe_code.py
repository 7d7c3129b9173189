"""The source has none of the patterns that caused vulnerabilities in other brokers."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

from tests.support.paths import ROOT

SECRET = re.compile(
    r"(^|_)(password|secret|hmac|mac|proof|signature|digest|stored_key|server_key|client_key)$"
)

CODE = frozenset({"eval", "exec", "compile", "__import__", "import_module"})
DATA_THAT_IS_CODE = frozenset({"pickle", "marshal", "shelve", "jsonpickle", "yaml"})
YAML_PARSER = "pykbroker/testing/docker/containers/yaml_tree.py"
YAML_WITHOUT_CONSTRUCTORS = {  # these parse text into events, and create no other objects
    *("parse", "BaseLoader", "CBaseLoader", "YAMLError", "MarkedYAMLError"),
    *("AliasEvent", "CollectionEndEvent", "DocumentStartEvent", "MappingStartEvent", "ScalarEvent"),
}
OWN_CODE = {  # the files that execute generated code, and its origin
    "pykbroker/api/served_versions.py": "a module of its own table",
    "pykbroker/cli/common/command_tree.py": "a module of its own table",
    "pykbroker/assembly/late_imports.py": "a name in the text of this program",
    "pykbroker/testing/unpatched.py": "modules of the standard library, by names in its text",
    "pykbroker/testing/clock.py": "a name in the text of this program",
    "pykbroker/testing/patches.py": "pykbroker's own packages, and the socket module",
    "pykbroker/server/security/mechanisms.py": "a module of its own table",
    "pykbroker/testing/__init__.py": "a module of its own table",
    "wire/__init__.py": "a module of its own table",
    "wire/catalog.py": "the messages in their folder",
    "wire/schema.py": "the declarations of messages",
    "wire/sourcecode.py": "the declarations of messages",
    "wire/stubs.py": "the messages in their folder",
    "zk/__init__.py": "a name in the text of this program",
}


def nodes() -> Iterator[tuple[str, ast.AST]]:
    """Yield each syntax node of the source with the path of its file."""
    for package in ("pykbroker", "wire", "zk"):
        for file in sorted((ROOT / package).rglob("*.py")):
            path = file.relative_to(ROOT).as_posix()
            for node in ast.walk(ast.parse(file.read_text())):
                yield path, node


def name_of(node: ast.AST) -> str:
    """Return the last part of a dotted name, or an empty string for any other expression."""
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name
    return ""


def test_secrets_are_compared_in_constant_time() -> None:
    """`==` stops at the first differing byte, so its duration reveals the length of the correct prefix (CVE-2021-38153)."""
    found = []
    for path, node in nodes():
        match node:
            case ast.Compare(left=left, ops=[ast.Eq() | ast.NotEq()], comparators=[right]):
                if any(SECRET.search(name_of(each)) for each in (left, right)) and not any(
                    isinstance(each, ast.Constant) for each in (left, right)
                ):
                    found.append(f"{path}:{node.lineno}: {ast.unparse(node)}")
    assert not found, "use hmac.compare_digest"


def test_settings_and_requests_are_never_executed() -> None:
    """Kafka loaded classes that a setting named (CVE-2023-25194, CVE-2025-27818, CVE-2025-27819)."""
    found = set()
    for path, node in nodes():
        match node:
            case ast.Call(func=called) if isinstance(called, ast.Name) and called.id in CODE:
                found.add(path)
            case ast.Call(func=ast.Attribute(attr="import_module" | "__import__")):
                found.add(path)
            case ast.Import(names=[ast.alias(name=name), *_]) | ast.ImportFrom(module=str(name)):
                if path == YAML_PARSER and name.partition(".")[0] == "yaml":
                    assert isinstance(node, ast.ImportFrom)
                    assert {each.name for each in node.names} <= YAML_WITHOUT_CONSTRUCTORS
                else:
                    assert name.partition(".")[0] not in DATA_THAT_IS_CODE, path
    assert found == OWN_CODE.keys()
