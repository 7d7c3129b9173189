"""Maximum bipartite matching for graphs whose edges are expensive to test."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence


def covers_smaller_side(
    left: Sequence[Hashable], right: Sequence[Hashable], has_edge: Callable[[int, int], bool]
) -> bool:
    """Return whether every vertex of the smaller side can have a partner of its own.

    `left` and `right` hold a key for each vertex, and `has_edge` takes an index into each. Vertices with equal keys are
    tried first, and then the unmatched ones in order. So the usual changes to a long `oneOf` (adding, reordering or
    editing branches) need a linear number of tests. Augmenting paths make the result exact for all other changes.
    """
    if len(left) > len(right):
        return covers_smaller_side(right, left, lambda first, second: has_edge(second, first))
    index_by_key = {key: index for index, key in enumerate(right)}
    partners: dict[int, int] = {}  # From right to left.
    unmatched = []
    for vertex, key in enumerate(left):
        twin = index_by_key.pop(key, None)
        if twin is not None and has_edge(vertex, twin):
            partners[twin] = vertex
        else:
            unmatched.append(vertex)
    free = [index for index in reversed(range(len(right))) if index not in partners]
    return all(augment(vertex, partners, free, has_edge) for vertex in unmatched)


def augment(
    start: int, partners: dict[int, int], free: list[int], has_edge: Callable[[int, int], bool]
) -> bool:
    """Match the left vertex `start` by a breadth-first search for an augmenting path. `free` is tried from its end."""
    # The left and right vertex before it on the path.
    reached_by: dict[int, tuple[int, int] | None] = {start: None}
    queue = [start]
    for vertex in queue:  # The list grows during the loop.
        for position in reversed(range(len(free))):
            if has_edge(vertex, free[position]):
                edge: tuple[int, int] | None = vertex, free.pop(position)
                while edge is not None:
                    partners[edge[1]] = edge[0]
                    edge = reached_by[edge[0]]
                return True
        for taken, owner in partners.items():
            if owner not in reached_by and has_edge(vertex, taken):
                reached_by[owner] = vertex, taken
                queue.append(owner)
    return False
