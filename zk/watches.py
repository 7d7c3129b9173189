"""The registered watches, and which of them an event triggers (WatchManager).

As in ZooKeeper there are two tables: data watches, set by getData and exists, and child watches. A watcher is any
hashable value. Registering it twice for a path and table has no further effect, and it gets each event once even if it
is in both tables.

    event                  triggers
    NODE_CREATED           the path's data watches, which `exists` set while it was missing
    NODE_DATA_CHANGED      the path's data watches
    NODE_DELETED           the path's data and child watches
    NODE_CHILDREN_CHANGED  the path's child watches

A standard watch is removed by its first event. A `Mode.PERSISTENT` watch stays in both tables until it is removed. A
`Mode.RECURSIVE` watch stays too, and gets the events of all descendants instead of NODE_CHILDREN_CHANGED (AddWatchMode).
"""

from __future__ import annotations

import enum
from collections.abc import Hashable, Iterable, Iterator
from typing import Generic, TypeVar

from zk.data import EventType, WatchEvent, parent_of

W = TypeVar("W", bound=Hashable)


class Mode(enum.IntFlag):
    """The ways in which a watcher is registered for a path. Several can apply at once."""

    ONCE = 1
    PERSISTENT = 2
    RECURSIVE = 4


ALL_MODES = Mode.ONCE | Mode.PERSISTENT | Mode.RECURSIVE
_ONCE = int(Mode.ONCE)
_RECURSIVE = int(Mode.RECURSIVE)
_Table = dict[str, dict[W, int]]  # path -> watcher -> modes


class Watches(Generic[W]):
    """The two watch tables, with an index from each watcher to its paths."""

    def __init__(self) -> None:
        self._data: _Table[W] = {}
        self._child: _Table[W] = {}
        self._paths: dict[W, set[str]] = {}
        self._recursive = 0  # The number of recursive watches.

    # -- adding

    def watch_data(self, path: str, watcher: W) -> None:
        self._add(self._data, path, watcher, _ONCE)

    def watch_children(self, path: str, watcher: W) -> None:
        self._add(self._child, path, watcher, _ONCE)

    def watch_persistent(self, path: str, watcher: W, mode: Mode) -> None:
        """Add a PERSISTENT or RECURSIVE watch."""
        if mode is Mode.PERSISTENT:
            self._add(self._child, path, watcher, int(mode))
        elif not self._data.get(path, {}).get(watcher, 0) & _RECURSIVE:
            self._recursive += 1
        self._add(self._data, path, watcher, int(mode))

    def _add(self, table: _Table[W], path: str, watcher: W, mode: int) -> None:
        watchers = table.setdefault(path, {})
        watchers[watcher] = watchers.get(watcher, 0) | mode
        self._paths.setdefault(watcher, set()).add(path)

    # -- triggering

    def trigger(self, events: Iterable[WatchEvent]) -> list[tuple[W, WatchEvent]]:
        """Return the (watcher, event) pairs to deliver, in order, and remove the one-time watches among them."""
        deliveries: list[tuple[W, WatchEvent]] = []
        if not self._paths:
            return deliveries
        for event in events:
            path = event.path
            assert path is not None, "only session events have no path"
            watchers: dict[W, None] = {}
            if event.type is not EventType.NODE_CHILDREN_CHANGED:
                self._collect(self._data, path, watchers)
                if self._recursive:
                    self._collect_recursive(path, watchers)
            if event.type in (EventType.NODE_CHILDREN_CHANGED, EventType.NODE_DELETED):
                self._collect(self._child, path, watchers)
            deliveries += [(watcher, event) for watcher in watchers]
        return deliveries

    def _collect(self, table: _Table[W], path: str, watchers: dict[W, None]) -> None:
        """Add a path's watchers to `watchers`, and remove its one-time watches from the table."""
        found = table.get(path)
        if found is None:
            return
        watchers |= dict.fromkeys(found)
        persistent = {watcher: modes & ~_ONCE for watcher, modes in found.items() if modes != _ONCE}
        if persistent:
            table[path] = persistent
        else:
            del table[path]
        for watcher in found:
            if watcher not in persistent:
                self._unindex(path, watcher)

    def _collect_recursive(self, path: str, watchers: dict[W, None]) -> None:
        while path != "/":
            path = parent_of(path)
            for watcher, modes in self._data.get(path, {}).items():
                if modes & _RECURSIVE:
                    watchers[watcher] = None

    # -- removing

    def remove(
        self, path: str, watcher: W, modes: Mode = ALL_MODES, *, data: bool = True, children: bool = True
    ) -> bool:
        """Remove a watcher's watches of these modes from a path. Return False if it had none."""
        removed = False
        for wanted, table in ((data, self._data), (children, self._child)):
            if wanted and table.get(path, {}).get(watcher, 0) & modes:
                self._remove_modes(table, path, watcher, int(modes))
                removed = True
        self._unindex(path, watcher)
        return removed

    def remove_watcher(self, watcher: W) -> None:
        """Remove a watcher from all paths."""
        for path in self._paths.pop(watcher, ()):
            for table in (self._data, self._child):
                if watcher in table.get(path, {}):
                    self._remove_modes(table, path, watcher, int(ALL_MODES))

    def _remove_modes(self, table: _Table[W], path: str, watcher: W, modes: int) -> None:
        watchers = table[path]
        if watchers[watcher] & modes & _RECURSIVE:
            self._recursive -= 1
        watchers[watcher] &= ~modes
        if not watchers[watcher]:
            del watchers[watcher]
        if not watchers:
            del table[path]

    def _unindex(self, path: str, watcher: W) -> None:
        """Remove a path from the watcher's index, unless the watcher still has a watch there."""
        if any(watcher in table.get(path, {}) for table in (self._data, self._child)):
            return
        paths = self._paths.get(watcher)
        if paths is not None:
            paths.discard(path)
            if not paths:
                del self._paths[watcher]

    def clear(self) -> list[W]:
        """Remove all watches, and return each watcher once."""
        watchers = list(self._paths)
        for table in (self._data, self._child, self._paths):
            table.clear()
        self._recursive = 0
        return watchers

    # -- queries

    def has(
        self, path: str, watcher: W, modes: Mode = ALL_MODES, *, data: bool = True, children: bool = True
    ) -> bool:
        return any(
            wanted and table.get(path, {}).get(watcher, 0) & modes
            for wanted, table in ((data, self._data), (children, self._child))
        )

    def is_watched(self, path: str) -> bool:
        return path in self._data or path in self._child

    def paths_of(self, *, data: bool) -> list[str]:
        """Return the paths that have a one-time data watch or, without `data`, a one-time child watch."""
        table = self._data if data else self._child
        return [path for path, found in table.items() if any(modes & _ONCE for modes in found.values())]

    def persistent_watches(self, modes: Mode) -> list[tuple[str, W]]:
        """Return (path, watcher) for each persistent or recursive watch of these modes."""
        return [
            (path, watcher)
            for path, found in self._data.items()
            for watcher, registered in found.items()
            if registered & modes
        ]

    def paths(self, watcher: W) -> set[str]:
        return self._paths.get(watcher, set())

    def watchers(self) -> Iterator[W]:
        return iter(self._paths)

    def paths_watched(self) -> int:
        return len(self._data.keys() | self._child.keys())

    def count(self) -> int:
        return sum(map(len, self._data.values())) + sum(map(len, self._child.values()))
