"""API handlers for the subjects of the schema registry, their versions, and the difference between two versions."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from difflib import SequenceMatcher
from typing import Any

from pykbroker.tools.client.errors import CommandError, NotFound
from pykbroker.tools.console.params import Params
from pykbroker.tools.registry.values.client import RegistryClient, SchemaUnavailable
from pykbroker.tools.registry.values.exact_json import parse_stored, to_json

MAX_SUBJECTS = 100  # per response
MAX_TEXT_CHARS = 256 * 1024
MAX_DIFF_LINES = 2000  # per version, after their common start and end; a comparison can take quadratic time
NOT_FOUND_CODES = (40401, 40402)  # for a subject and for a version


class RegistryError(CommandError):
    """The schema registry is unreachable, or has returned an error."""


@contextmanager
def registry_of(params: Params) -> Iterator[RegistryClient]:
    """Yield the console's registry client, and convert its errors."""
    if params.schemas is None:
        raise RegistryError("the console has no schema registry; start it with `--schema-registry URL`")
    try:
        yield params.schemas
    except SchemaUnavailable as error:
        kind = NotFound if error.error_code in NOT_FOUND_CODES else RegistryError
        raise kind(str(error).partition(" Register a schema first")[0]) from None


def list_subjects(params: Params) -> Any:
    """List the subjects whose name contains `search`, starting at index `from`."""
    search, start = params.text("search", "").lower(), params.number("from", 0)
    with registry_of(params) as registry:
        names = sorted(registry.subjects())
    matching = [name for name in names if search in name.lower()]
    return {
        "all": len(names),
        "fitting": len(matching),
        "from": start,
        "rows": matching[start:][:MAX_SUBJECTS],
    }


def show_subject(params: Params) -> Any:
    """Describe `version` of subject `name`, by default the latest, and compare it with version `against`, if given."""
    name, against = params.text("name"), params.optional_number("against", 1)
    with registry_of(params) as registry:
        versions = registry.versions(name)
        number = params.optional_number("version", 1) or max(versions, default=1)
        document = registry.document_of_version(name, number)
        text = readable_text(document)
        other = None if against is None else readable_text(registry.document_of_version(name, against))
        compatibility = registry.compatibility(name)
    return {
        "name": name,
        "versions": versions,
        "version": number,
        "id": document.get("id"),
        "type": document.get("schemaType") or "AVRO",
        "compatibility": compatibility,
        "references": document.get("references") or [],
        "text": text[:MAX_TEXT_CHARS],
        "is_truncated": len(text) > MAX_TEXT_CHARS,
        "against": against,
        "diff": None
        if other is None
        else diff(other[:MAX_TEXT_CHARS].splitlines(), text[:MAX_TEXT_CHARS].splitlines()),
    }


def readable_text(document: dict[str, Any]) -> str:
    """Return a schema's text. A registry stores JSON on one line, which would make every difference one changed line."""
    text = str(document.get("schema", ""))
    with suppress(ValueError, RecursionError):
        if len(text) <= MAX_TEXT_CHARS:
            return to_json(parse_stored(text.encode()), ensure_ascii=False, indent=2)
    return text


def diff(old: list[str], new: list[str]) -> list[tuple[str, str]]:
    """Return all lines of both versions, marked "-" (only old), "+" (only new) or " " (in both)."""
    start = next(
        (at for at, (one, other) in enumerate(zip(old, new, strict=False)) if one != other),
        min(len(old), len(new)),
    )
    end = 0
    while end < min(len(old), len(new)) - start and old[-1 - end] == new[-1 - end]:
        end += 1
    removed, added = old[start : len(old) - end], new[start : len(new) - end]
    blocks: list[tuple[str, int, int, int, int]] = [("replace", 0, len(removed), 0, len(added))]
    if max(len(removed), len(added)) <= MAX_DIFF_LINES:
        blocks = [*SequenceMatcher(None, removed, added).get_opcodes()]
    lines = [(" ", line) for line in old[:start]]
    for kind, old_start, old_end, new_start, new_end in blocks:
        lines += [(" " if kind == "equal" else "-", line) for line in removed[old_start:old_end]]
        lines += [("+", line) for line in added[new_start:new_end] if kind != "equal"]
    return lines + [(" ", line) for line in old[len(old) - end :]]
