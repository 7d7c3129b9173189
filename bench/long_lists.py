"""What a long list in a request does to another client: for each list of each API, in its newest version.

    python bench/long_lists.py                        all of them, in a quarter of an hour
    python bench/long_lists.py Produce ListOffsets    those of these APIs

Every request is nearly as large as a broker takes one, and names the same thing or always another one. Meanwhile another
client asks for the metadata of one topic, again and again. Rows in which it waited for more than 50 ms have a star.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

from bystander import KNOWN, bystander

from pykbroker.api.served_versions import APIS, Api
from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import PykbrokerProcess
from wire import schema
from wire.headers import build_request_header
from wire.schema import Array, Group, Type

MOST_BYTES = 3_900_000
MOST_ELEMENTS = 2_000_000
SAMPLE = 3_000  # elements, to find out how long they are
PATIENCE_S = 60.0
LONG_MS = 50.0
NUMBERS = (schema.Int32, schema.Int64, schema.Uint32)

Path = tuple[str, ...]


def lists(group: Group, version: int, path: Path = ()) -> Iterator[Path]:
    """Where lists are: the names of the fields on the way."""
    for field in group.fields:
        if version in field.versions and isinstance(field.type, Array):
            yield (*path, field.name)
            if isinstance(field.type.element, Group):
                yield from lists(field.type.element, version, (*path, field.name))


def value(kind: Type | Group | Array, version: int, number: int | None = None) -> Any:
    """An ordinary value; with a number one that differs from those with others, in the first field that can."""
    if isinstance(kind, Array):
        return [value(kind.element, version)]
    if isinstance(kind, Group):
        made = {}
        for field in kind.fields:
            if version in field.versions:
                made[field.name] = value(field.type, version, number)
                if field.type in (schema.String, schema.Uuid, *NUMBERS):
                    number = None
        return kind(**made)
    if kind is schema.String:
        return KNOWN if number is None else f"{number:x}"
    if kind is schema.Uuid:
        return (number or 1).to_bytes(16, "big")
    if kind in (schema.Records, schema.Bytes):
        return b""
    return kind.default if number is None or kind not in NUMBERS else number


def frame(api: Api, path: Path, count: int, differ: bool) -> bytes:
    """A request with so many elements in that list, and one in each of the others."""
    request, _ = api.messages()
    whole = at = value(request, api.highest)
    group: Group = request
    for name in path:
        kind = next(field.type for field in group.fields if field.name == name)
        assert isinstance(kind, Array)
        if name is path[-1]:
            one = value(kind.element, api.highest)
            rows = (
                [value(kind.element, api.highest, each) for each in range(count)] if differ else [one] * count
            )
            setattr(at, name, rows)
        elif isinstance(kind.element, Group):
            at, group = getattr(at, name)[0], kind.element
    head = build_request_header(api.key, api.highest, 1, "bench")
    body = b"".join((head, *map(bytes, request.build(api.highest, whole))))
    return len(body).to_bytes(4, "big") + body


def longest(api: Api, path: Path, differ: bool) -> tuple[int, bytes]:
    """The number of elements, and the request."""
    one, some = (len(frame(api, path, count, differ)) for count in (1, SAMPLE))
    each = (some - one) / (SAMPLE - 1) + 3 * differ  # larger numbers are longer texts
    count = min(MOST_ELEMENTS, int(MOST_BYTES / each))
    return count, frame(api, path, count, differ)


def measure(bootstrap: str, api: Api, path: Path, differ: bool, worst_ms: Callable[[], float]) -> str:
    """One row of the table."""
    count, asked = longest(api, path, differ)
    worst_ms()
    begin = time.perf_counter()
    try:
        with closing(rawwire.connect(bootstrap, PATIENCE_S)) as sock:
            sock.sendall(asked)
            outcome = f"{len(rawwire.read_frame(sock))}"
    except OSError as error:
        outcome = type(error).__name__
    took, worst = time.perf_counter() - begin, worst_ms()
    star = " *" if worst > LONG_MS else ""
    names = "all different" if differ else "the same"
    return f"| {api.name} v{api.highest} {'.'.join(path)} | {count} {names} | {outcome} | {took:.1f} | {worst:.0f}{star} |"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("apis", nargs="*", metavar="API")
    arguments = parser.parse_args()
    print("| list | elements | bytes of the answer | s | others wait, ms |")
    print("|---" * 5 + "|")
    with PykbrokerProcess() as broker, bystander(broker.bootstrap) as worst_ms:
        for api in APIS:
            if arguments.apis and api.name not in arguments.apis:
                continue
            request, _ = api.messages()
            for path in lists(request, api.highest):
                for differ in (False, True):
                    print(measure(broker.bootstrap, api, path, differ, worst_ms), flush=True)


if __name__ == "__main__":
    main()
