"""Which event tells whom. (ZooKeeper's WatchManager and DataTree)"""

from __future__ import annotations

import pytest

from zk.data import EventType, WatchEvent
from zk.operations import CloseSession, Create, Delete, Multi, Operation, SetAcl, SetData
from zk.preparation import prepare_txn
from zk.tree import Tree
from zk.watches import Mode, Watches

CREATED = EventType.NODE_CREATED
DELETED = EventType.NODE_DELETED
CHANGED = EventType.NODE_DATA_CHANGED
CHILDREN = EventType.NODE_CHILDREN_CHANGED

SESSION = 7


def do(tree: Tree, operation: Operation) -> tuple[WatchEvent, ...]:
    return tree.apply(prepare_txn(tree, operation, SESSION, 1)).events


@pytest.fixture
def tree() -> Tree:
    tree = Tree()
    do(tree, Create("/a"))
    do(tree, Create("/a/b"))
    return tree


@pytest.mark.parametrize(
    ("operation", "expected"),
    [
        (Create("/a/c"), [(CREATED, "/a/c"), (CHILDREN, "/a")]),
        (Create("/c"), [(CREATED, "/c"), (CHILDREN, "/")]),
        (Delete("/a/b"), [(DELETED, "/a/b"), (CHILDREN, "/a")]),
        (SetData("/a", None), [(CHANGED, "/a")]),
        (SetAcl("/a", Tree().nodes["/"].acl), []),
        (
            Multi((Create("/c"), SetData("/c", b""), Delete("/c"))),
            [(CREATED, "/c"), (CHILDREN, "/"), (CHANGED, "/c"), (DELETED, "/c"), (CHILDREN, "/")],
        ),
    ],
)
def test_what_an_operation_tells(
    tree: Tree, operation: Operation, expected: list[tuple[EventType, str]]
) -> None:
    events = do(tree, operation)
    assert [(event.type, event.path) for event in events] == expected
    assert {event.zxid for event in events} <= {tree.zxid}


def test_the_end_of_a_session_tells_of_each_ephemeral(tree: Tree) -> None:
    do(tree, Create("/a/e1", ephemeral=True))
    do(tree, Create("/e2", ephemeral=True))
    events = do(tree, CloseSession())
    assert [(event.type, event.path) for event in events] == [
        (DELETED, "/a/e1"),
        (CHILDREN, "/a"),
        (DELETED, "/e2"),
        (CHILDREN, "/"),
    ]
    assert do(tree, CloseSession()) == ()


def event(kind: EventType, path: str) -> WatchEvent:
    return WatchEvent(kind, path, 1)


def test_data_watches_hear_of_creation_change_and_deletion_and_child_watches_of_children() -> None:
    for kind, told in (
        (CREATED, ["data"]),
        (CHANGED, ["data"]),
        (DELETED, ["data", "child"]),
        (CHILDREN, ["child"]),
    ):
        watches: Watches[str] = Watches()
        watches.watch_data("/a", "data")
        watches.watch_children("/a", "child")
        watches.watch_data("/b", "other")
        assert watches.trigger([event(kind, "/a")]) == [(watcher, event(kind, "/a")) for watcher in told]
        assert watches.count() == 3 - len(told)


def test_a_watcher_in_both_tables_hears_of_a_deletion_once() -> None:
    watches: Watches[str] = Watches()
    watches.watch_data("/a", "x")
    watches.watch_data("/a", "x")
    watches.watch_children("/a", "x")
    assert watches.trigger([event(DELETED, "/a"), event(CHILDREN, "/a")]) == [("x", event(DELETED, "/a"))]
    assert watches.trigger([event(DELETED, "/a")]) == []


def test_of_a_multi_a_watcher_hears_the_first_event_only(tree: Tree) -> None:
    watches: Watches[str] = Watches()
    watches.watch_data("/c", "x")
    told = watches.trigger(do(tree, Multi((Create("/c"), SetData("/c", b"")))))
    assert [(watcher, event.type) for watcher, event in told] == [("x", CREATED)]


def test_clearing_returns_each_watcher_once() -> None:
    watches: Watches[str] = Watches()
    watches.watch_data("/a", "x")
    watches.watch_children("/b", "x")
    watches.watch_children("/b", "y")
    assert watches.clear() == ["x", "y"]
    assert watches.count() == 0


def test_a_persistent_watch_stays_and_hears_of_children_too() -> None:
    watches: Watches[str] = Watches()
    watches.watch_persistent("/a", "x", Mode.PERSISTENT)
    watches.watch_data("/a", "x")
    for _ in range(2):
        for kind in (CREATED, CHANGED, CHILDREN, DELETED):
            assert watches.trigger([event(kind, "/a")]) == [("x", event(kind, "/a"))]
    assert watches.trigger([event(CHANGED, "/a/b")]) == []
    assert watches.remove("/a", "x")
    assert not watches.remove("/a", "x")
    assert watches.trigger([event(CHANGED, "/a")]) == []
    assert list(watches.watchers()) == []


def test_a_recursive_watch_hears_of_all_below_and_not_of_lists_of_children() -> None:
    watches: Watches[str] = Watches()
    watches.watch_persistent("/a", "x", Mode.RECURSIVE)
    watches.watch_persistent("/", "top", Mode.RECURSIVE)
    for path, told in (("/a", ["x", "top"]), ("/a/b/c", ["x", "top"]), ("/ab", ["top"])):
        assert [watcher for watcher, _ in watches.trigger([event(CREATED, path)])] == told
        assert watches.trigger([event(CHILDREN, path)]) == []
    watches.remove_watcher("x")
    assert [watcher for watcher, _ in watches.trigger([event(CHANGED, "/a/b")])] == ["top"]


def test_a_watcher_leaves_all_its_paths() -> None:
    watches: Watches[str] = Watches()
    for number in range(3):
        watches.watch_data(f"/{number}", "x")
        watches.watch_children(f"/{number}", "x")
        watches.watch_children(f"/{number}", "y")
    assert (watches.count(), watches.paths_watched()) == (9, 3)
    assert watches.remove("/0", "x", children=False)
    assert watches.has("/0", "x")
    assert not watches.has("/0", "x", children=False)
    watches.remove_watcher("x")
    assert (watches.count(), watches.paths("x"), len(watches.paths("y"))) == (3, set(), 3)
