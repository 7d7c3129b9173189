"""Query a broker's metrics port as Prometheus and health probes do, and parse the responses."""

from __future__ import annotations

import re
from typing import NamedTuple

import trio

from pykbroker.base.machine.network import Network

PORT = 9308
SAMPLE = re.compile(r'([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{((?:[a-z_]+="(?:[^"\\\n]|\\["\\n])*",?)*)\})? (\S+)')
LABEL = re.compile(r'([a-z_]+)="((?:[^"\\\n]|\\["\\n])*)"')
ESCAPED = {'\\"': '"', "\\\\": "\\", "\\n": "\n"}


class Page(NamedTuple):
    status: int
    head: str
    text: str


async def get(network: Network, host: str, path: str, head: str = "", port: int = PORT) -> Page:
    async with await network.connect(host, port) as stream:
        await stream.send_all(f"GET {path} HTTP/1.0\r\nHost: {host}\r\n{head}\r\n".encode())
        return parse_page(await read_to_end(stream))


async def read_to_end(stream: trio.abc.Stream) -> bytes:
    """Read until the peer closes the stream."""
    pieces = []
    while received := await stream.receive_some():
        pieces.append(received)
    return b"".join(pieces)


def parse_page(data: bytes) -> Page:
    head, _, body = data.partition(b"\r\n\r\n")
    return Page(int(head.split()[1]), head.decode(), body.decode())


Labels = frozenset[tuple[str, str]]


class Metrics:
    """A parsed /metrics page. The constructor raises ValueError for text that Prometheus would reject."""

    def __init__(self, text: str) -> None:
        self.samples: dict[str, dict[Labels, float]] = {}
        self.kinds: dict[str, str] = {}
        family = ""
        for line in text.removesuffix("# EOF\n").split("\n")[:-1]:
            if line.startswith("#"):
                _, what, family, rest = line.split(" ", 3)
                if what == "TYPE":
                    if family in self.kinds:
                        raise ValueError(f"{family} is declared twice")
                    self.kinds[family] = rest
                continue
            found = SAMPLE.fullmatch(line)
            if found is None or not found[1].startswith(family):
                raise ValueError(f"not a sample of {family}: {line}")
            labels = frozenset(
                (name, re.sub(r"\\.", lambda each: ESCAPED[each[0]], value))
                for name, value in LABEL.findall(found[2] or "")
            )
            known = self.samples.setdefault(found[1], {})
            if labels in known:
                raise ValueError(f"duplicate sample: {line}")
            known[labels] = float(found[3])

    def value(self, name: str, **labels: str) -> float:
        """Return the value of the sample with exactly these labels, or raise KeyError."""
        return self.samples[name][frozenset(labels.items())]

    def label_values(self, name: str, label: str) -> set[str]:
        """Return the values that a label has in a metric's samples."""
        return {value for each in self.samples.get(name, {}) for key, value in each if key == label}


async def scrape(network: Network, host: str) -> Metrics:
    page = await get(network, host, "/metrics")
    assert page.status == 200, page.text
    return Metrics(page.text)
