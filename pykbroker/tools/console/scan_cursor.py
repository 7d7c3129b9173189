"""The position at which a scan of a topic continues, which the page returns with its next request.

    0:120,2:7/1a

The partitions of the current round come first, each with its offset. After the slash is a bit mask, in hex, of the
partitions that wait for a later round: 1, 3 and 4. A list of thousands would not fit in a URL. All others have been read.

The prefix `tail:` marks the second pass of a query up to a time, which records.py describes.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from pykbroker.base.web.web_server import HttpError

SYNTAX = re.compile(r"((?:\d{1,10}:\d{1,19}(?:,|(?=/)))*)/([0-9a-f]+)", re.ASCII)
TAIL_PREFIX = "tail:"
POSITION = re.compile(r"(\d+):(\d+)")


class Cursor(NamedTuple):
    offsets: Mapping[int, int]
    waiting: Sequence[int]

    @classmethod
    def parse(cls, text: str, partitions: Collection[int]) -> Cursor:
        """Parse a cursor, and keep only these partitions. An empty text is the start, at which all of them wait."""
        if not text:
            return cls({}, sorted(partitions))
        match = SYNTAX.fullmatch(text)
        if match is None:
            raise HttpError(400, "cursor must come from a previous response")
        offsets = {int(number): int(offset) for number, offset in POSITION.findall(match[1])}
        mask = int(match[2], 16)
        return cls(
            offsets={number: offset for number, offset in offsets.items() if number in partitions},
            waiting=[number for number in sorted(partitions) if mask & (1 << number)],
        )

    def format(self) -> str:
        positions = ",".join(f"{number}:{offset}" for number, offset in self.offsets.items())
        mask = sum(1 << number for number in self.waiting)
        return f"{positions}/{mask:x}"
