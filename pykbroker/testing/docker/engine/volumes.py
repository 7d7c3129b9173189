"""Volumes, which keep files and the data of servers until they are removed or `run` ends."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, MutableMapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, TypeVar

from pykbroker.testing.docker.containers.files import Entry

if TYPE_CHECKING:
    from pykbroker.testing.docker.engine.servers import ServerData

T = TypeVar("T")


@dataclass(eq=False)
class Volume:
    """A volume. The keys of its mappings are paths below its root.

    Attributes:
        data: What brokers and ZooKeeper servers have stored.
        changes: The files that were written or uploaded.
        uploaded: Where the uploaded files are stored.
    """

    name: str
    labels: dict[str, str] = field(default_factory=dict)
    is_anonymous: bool = False
    created: float = field(default_factory=time.time)
    data: dict[str, ServerData] = field(default_factory=dict)
    changes: dict[str, Entry] = field(default_factory=dict)
    uploaded: dict[str, str] = field(default_factory=dict)


def locate(path: str, mounted: Mapping[str, T]) -> tuple[T, str] | None:
    """Return the innermost mount that has a path below its target, and the rest of the path."""
    target = max((each for each in mounted if path.startswith(f"{each}/")), key=len, default=None)
    return None if target is None else (mounted[target], path.removeprefix(target))


class VolumeMapping(MutableMapping[str, T]):
    """Maps a container's paths to values. Those in a volume are in that volume's mapping, and the others in `own`."""

    def __init__(self, volumes: Mapping[str, dict[str, T]]) -> None:
        self.own: dict[str, T] = {}
        self._mounted = {"": self.own, **volumes}

    def _locate(self, path: str) -> tuple[dict[str, T], str]:
        return locate(path, self._mounted) or (self.own, path)

    def __getitem__(self, path: str) -> T:
        values, key = self._locate(path)
        return values[key]

    def __setitem__(self, path: str, value: T) -> None:
        values, key = self._locate(path)
        values[key] = value

    def __delitem__(self, path: str) -> None:
        values, key = self._locate(path)
        del values[key]

    def __iter__(self) -> Iterator[str]:
        paths = {target + key: None for target, values in self._mounted.items() for key in [*values]}
        return (each for each in paths if each in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)
