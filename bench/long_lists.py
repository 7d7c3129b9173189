"""Measure how a long array in a request affects another client, for each array in each API's newest version.

    python bench/long_lists.py                        all APIs, in 15 minutes
    python bench/long_lists.py Produce ListOffsets    selected APIs

Each request is close to the size limit, with identical or distinct elements. A star marks the rows in which another
client's Metadata latency exceeded 50 ms.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

from bystander import TOPIC, bystander

from pykbroker.api.served_versions import APIS, Api
from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import PykbrokerProcess
from wire import schema
from wire.headers import build_request_header
from wire.schema import Array, Group, Type

MAX_BYTES = 3_900_000
MAX_ELEMENTS = 2_000_000
SAMPLE_ELEMENTS = 3_000  # Used to estimate the size of an element.
TIMEOUT_S = 60.0
SLOW_MS = 50.0
NUMBERS = (schema.Int32, schema.Int64, schema.Uint32)

Path = tuple[str, ...]


def array_paths(group: Group, version: int, path: Path = ()) -> Iterator[Path]:
    """Yield the field path of each array."""
    for field in group.fields:
        if version in field.versions and isinstance(field.type, Array):
            yield (*path, field.name)
            if isinstance(field.type.element, Group):
                yield from array_paths(field.type.element, version, (*path, field.name))


def value(kind: Type | Group | Array, version: int, number: int | None = None) -> Any:
    """Return a typical value. `number` makes it distinct, in the first field that allows that."""
    if isinstance(kind, Array):
        return [value(kind.element, version)]
    if isinstance(kind, Group):
        values = {}
        for field in kind.fields:
            if version in field.versions:
                values[field.name] = value(field.type, version, number)
                if field.type in (schema.String, schema.Uuid, *NUMBERS):
                    number = None
        return kind(**values)
    if kind is schema.String:
        return TOPIC if number is None else f"{number:x}"
    if kind is schema.Uuid:
        return (number or 1).to_bytes(16, "big")
    if kind in (schema.Records, schema.Bytes):
        return b""
    return kind.default if number is None or kind not in NUMBERS else number


def frame(api: Api, path: Path, count: int, distinct: bool) -> bytes:
    """Build a request with `count` elements in the array at `path`, and one in every other array."""
    request, _ = api.messages()
    root = at = value(request, api.highest)
    group: Group = request
    for name in path:
        kind = next(field.type for field in group.fields if field.name == name)
        assert isinstance(kind, Array)
        if name is path[-1]:
            one = value(kind.element, api.highest)
            rows = (
                [value(kind.element, api.highest, each) for each in range(count)]
                if distinct
                else [one] * count
            )
            setattr(at, name, rows)
        elif isinstance(kind.element, Group):
            at, group = getattr(at, name)[0], kind.element
    head = build_request_header(api.key, api.highest, 1, "bench")
    body = b"".join((head, *map(bytes, request.build(api.highest, root))))
    return len(body).to_bytes(4, "big") + body


def largest_request(api: Api, path: Path, distinct: bool) -> tuple[int, bytes]:
    """Return the element count and frame of the largest request."""
    one, some = (len(frame(api, path, count, distinct)) for count in (1, SAMPLE_ELEMENTS))
    each = (some - one) / (SAMPLE_ELEMENTS - 1) + 3 * distinct  # Larger numbers make longer strings.
    count = min(MAX_ELEMENTS, int(MAX_BYTES / each))
    return count, frame(api, path, count, distinct)


def measure(bootstrap: str, api: Api, path: Path, distinct: bool, worst_ms: Callable[[], float]) -> str:
    count, request_frame = largest_request(api, path, distinct)
    worst_ms()
    begin = time.perf_counter()
    try:
        with closing(rawwire.connect(bootstrap, TIMEOUT_S)) as sock:
            sock.sendall(request_frame)
            outcome = f"{len(rawwire.read_frame(sock))}"
    except OSError as error:
        outcome = type(error).__name__
    elapsed_s, worst = time.perf_counter() - begin, worst_ms()
    star = " *" if worst > SLOW_MS else ""
    names = "distinct" if distinct else "identical"
    title = f"{api.name} v{api.highest} {'.'.join(path)}"
    return f"| {title} | {count} {names} | {outcome} | {elapsed_s:.1f} | {worst:.0f}{star} |"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("apis", nargs="*", metavar="API")
    arguments = parser.parse_args()
    print("| list | elements | response bytes | s | others wait, ms |")
    print("|---" * 5 + "|")
    with PykbrokerProcess() as broker, bystander(broker.bootstrap) as worst_ms:
        for api in APIS:
            if arguments.apis and api.name not in arguments.apis:
                continue
            request, _ = api.messages()
            for path in array_paths(request, api.highest):
                for distinct in (False, True):
                    print(measure(broker.bootstrap, api, path, distinct, worst_ms), flush=True)


if __name__ == "__main__":
    main()
