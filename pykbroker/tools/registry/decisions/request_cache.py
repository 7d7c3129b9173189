"""Keep slow work, the parsing and comparing of schemas, outside the write lock.

The writer decides a command once before it takes the lock, and again under the lock with the state as it is by then. The
second decision finds the slow results in this cache. If the state has changed so that one is missing, the writer releases
the lock and starts over.

The cache belongs to the thread that handles the request. It also limits how many requests work on large schemas at once,
because a parsed schema takes about fifty times the memory of its text.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator
from contextlib import ExitStack, contextmanager
from threading import BoundedSemaphore, local
from typing import Any, Literal, TypeVar

from pykbroker.tools.registry.errors import RegistryError

T = TypeVar("T")
OnMiss = Literal["compute", "raise", "compute without waiting"]
MAX_LARGE_RUNNING, MAX_LARGE_ADMITTED = 4, 64

large_running, large_admitted = BoundedSemaphore(MAX_LARGE_RUNNING), BoundedSemaphore(MAX_LARGE_ADMITTED)


class CacheMiss(Exception):
    """A decision under the write lock needs a result that is not cached."""


class RequestState(local):
    results: dict[Hashable, Any] | None = None
    on_miss: OnMiss = "compute"
    cleanup: ExitStack
    has_large_slot = False


state = RequestState()


@contextmanager
def request_cache() -> Iterator[None]:
    """Enable `cached` in this thread for the duration of the block. Nested blocks share one cache."""
    if state.results is not None:
        yield
        return
    state.results, state.has_large_slot = {}, False
    with ExitStack() as state.cleanup:
        try:
            yield
        finally:
            state.results = None


@contextmanager
def under_write_lock(is_last_attempt: bool) -> Iterator[None]:
    """Make `cached` raise CacheMiss in the block. The last attempt computes instead, so that no request starves."""
    state.on_miss = "compute without waiting" if is_last_attempt else "raise"
    try:
        yield
    finally:
        state.on_miss = "compute"


def cached(key: Hashable, compute: Callable[[], T]) -> T:
    """Return `compute()`, or raise its RegistryError, but call it only once for each key in a request."""
    if state.results is None:
        return compute()
    if key not in state.results:
        if state.on_miss == "raise":
            raise CacheMiss
        try:
            state.results[key] = compute()
        except RegistryError as error:
            # Keep the error without its traceback, which refers to the schemas.
            state.results[key] = RegistryError(error.code, str(error))
    if isinstance(error_or_result := state.results[key], RegistryError):
        raise RegistryError(error_or_result.code, str(error_or_result))
    result: T = error_or_result
    return result


def reserve_large_slot() -> None:
    """Wait until this request may work on large schemas. It keeps its slot until it ends."""
    if state.results is None or state.has_large_slot or state.on_miss != "compute":
        return
    if not large_admitted.acquire(blocking=False):
        raise RegistryError(429, "Too many requests with large schemas are in progress. Retry the request.")
    state.cleanup.callback(large_admitted.release)
    state.cleanup.enter_context(large_running)
    state.has_large_slot = True
