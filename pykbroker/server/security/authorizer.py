"""The authorizer: this broker's cache of the ACLs in the metadata store, and the operations that change them.

All ACLs are in memory, because every request needs them. They are loaded before the first client is accepted, and again
after the store session is lost. In between, change notifications keep every broker up to date. While the store is
unreachable, the cached ACLs remain in force.

If a pattern's ACLs cannot be parsed, its cached ACLs stay. If there are none, only super users have access until the
ACLs are rewritten: they may have included a denial, and a resource without ACLs may be open to everyone.

Kafka counterpart: AclAuthorizer.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import EMPTY_MAP
from pykbroker.core.cluster.stored_json import LARGE_DATA_BYTES, MalformedZnode
from pykbroker.core.security import acl_znodes
from pykbroker.core.security.acls import (
    LITERAL,
    MATCH,
    PREFIXED,
    AclCache,
    AclEntry,
    AclEvaluator,
    AclFilter,
    AclRules,
    ResourcePattern,
    with_entries,
    without_entries,
)
from pykbroker.core.security.operations import ResourceType
from pykbroker.errors import ApiError
from pykbroker.server.cluster.notifications import Notifications
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.stored_acls import patterns_with_acls
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from wire.errors import ErrorCode
from zk.errors import BadArguments, BadVersion, MultiError, NodeExists, NoNode, ZkError
from zk.operations import MAX_MULTI_BYTES, Create, Delete, SetData, Step, max_size

if TYPE_CHECKING:
    from pykbroker.base.machine.world import World
    from pykbroker.config.authorizer import AuthorizerSettings
    from pykbroker.core.security.principals import Principal
    from zk.store import Store

logger = get_logger(__name__)

PATTERNS_PER_TRANSACTION = 100
RETRY_S = 0.5
SESSION_WAIT_S = 0.01
TOO_MANY_ACLS_MESSAGE = (
    "The ACLs of one resource pattern must fit into a 1 MB znode, which holds about 10,000. Use fewer principals,"
    " User:* or a shared principal, or split the resources over several patterns."
)
CONFLICT_ERRORS = (BadVersion, NodeExists, NoNode)

RulesUpdate = Callable[[AclRules], AclRules]
DeleteResults = list[list[tuple[ResourcePattern, AclEntry, ApiError | None]]]


class StoredAcls(NamedTuple):
    """The ACLs of one pattern, with the data and version of their znode. `version` is None if it does not exist."""

    rules: AclRules = EMPTY_MAP
    data: bytes | None = None
    version: int | None = None


class Authorizer:
    """Authorizes requests, and creates and deletes ACLs.

    Args:
        registered: Waits until the broker is registered in the current store session.
        on_change: The first of the `subscribers`, which are called after ACLs may have changed.
    """

    def __init__(
        self,
        settings: AuthorizerSettings,
        store: Store,
        registered: Callable[[], Awaitable[None]],
        world: World,
        on_change: Callable[[], None] = lambda: None,
    ) -> None:
        self.acls = AclCache()
        self.evaluator = AclEvaluator(self.acls, settings.super_users, settings.is_open)
        self._store = store
        self._registered = registered
        self._threads = world.threads
        self._limiter = trio.CapacityLimiter(1)  # Parse one large znode at a time.
        self.subscribers = [on_change]
        self._unreadable = UnreadableZnodes()
        self._notifications = {
            pattern_type: Notifications(store, prefix, world.clock)
            for pattern_type, prefix in acl_znodes.CHANGE_PREFIXES.items()
        }
        self._lock = trio.Lock()  # Serializes loads and writes, so that older ACLs never replace newer ones.
        self._session: int | None = None  # The store session in which all ACLs were loaded.
        # The data of large znodes, to avoid parsing it again.
        self._large_znodes: dict[ResourcePattern, bytes] = {}

    @property
    def is_loaded(self) -> bool:
        return self._session is not None

    def _notify(self) -> None:
        for subscriber in self.subscribers:
            subscriber()

    # Authorizing.

    def allows(self, principal: Principal, host: str, operation: int, resource_type: int, name: str) -> bool:
        return bool(
            self.evaluator.allowed_operations(str(principal), host, resource_type, name) >> operation & 1
        )

    def allowed_operations(self, principal: Principal, host: str, resource_type: int, name: str) -> int:
        """Return the bit field of operations that the principal may perform on the resource."""
        return self.evaluator.allowed_operations(str(principal), host, resource_type, name)

    def allows_on_any(self, principal: Principal, host: str, operation: int, resource_type: int) -> bool:
        """Return whether the operation is allowed on at least one resource of this type, whether or not it exists."""
        return self.evaluator.allows_on_any(str(principal), host, operation, resource_type)

    # Loading.

    async def load(self) -> None:
        """Load all ACLs, unless that was already done in this store session. Raise ZkError if the store fails."""
        async with self._lock:
            session = self._store.session_id
            if session == self._session:
                return
            await self._store.ensure_paths(acl_znodes.PATHS)
            known = [pattern for pattern, _ in self.acls.patterns()]
            stored = await patterns_with_acls(self._store)
            await self._reload([*stored, *(each for each in known if each not in stored)])
            self._session = session

    async def run(self) -> None:
        """Apply the ACL changes of all brokers and tools, until cancelled."""
        async with trio.open_nursery() as nursery:
            for pattern_type in self._notifications:
                nursery.start_soon(self._watch_changes, pattern_type)

    async def _watch_changes(self, pattern_type: int) -> None:
        while True:
            await self._registered()
            try:
                await self.load()
                await self._notifications[pattern_type].watch(self._on_notifications)
            except ZkError as error:
                if not self._store.closed:
                    logger.warning("Cannot watch for ACL changes; will retry: %s", error)
                    await trio.sleep(RETRY_S)
                # The broker may be stopping, in which case no new session follows.
                await trio.sleep(SESSION_WAIT_S)

    async def _on_notifications(self, notifications: Sequence[str]) -> None:
        changed = [
            each for each in await map_concurrently(notifications, self._changed_pattern) if each is not None
        ]
        async with self._lock:
            await self._reload(dict.fromkeys(changed))

    async def _changed_pattern(self, notification: str) -> ResourcePattern | None:
        try:
            return acl_znodes.parse_change(notification, (await self._store.get(notification))[0])
        except NoNode:  # The notification has expired.
            return None
        except MalformedZnode as error:
            self._unreadable.report(
                error, "the ACLs that it refers to are not reloaded until the next restart"
            )
            return None

    async def _reload(self, patterns: Iterable[ResourcePattern]) -> None:
        """Reload these patterns from the store. The caller must hold the lock."""
        pending = list(patterns)
        for start in range(0, len(pending), PATTERNS_PER_TRANSACTION):
            chunk = pending[start : start + PATTERNS_PER_TRANSACTION]
            for pattern, stored in zip(chunk, await map_concurrently(chunk, self._read), strict=True):
                await self._update_cache(pattern, stored)
        self._notify()

    async def _update_cache(self, pattern: ResourcePattern, stored: StoredAcls) -> None:
        if stored.data is None or len(stored.data) <= LARGE_DATA_BYTES:
            self._large_znodes.pop(pattern, None)
            self.acls.put(pattern, stored.rules)
        elif stored.data != self._large_znodes.get(pattern):
            await self._threads.run(self.acls.put, pattern, stored.rules)
            self._large_znodes[pattern] = stored.data

    async def _read(self, pattern: ResourcePattern) -> StoredAcls:
        """Read a pattern's ACLs from the store, substituting safe ones if they cannot be parsed."""
        path = acl_znodes.path_of(pattern)
        try:
            data, stat = await self._store.get(path)
        except (NoNode, BadArguments):
            return StoredAcls()
        try:
            if data is None or len(data) <= LARGE_DATA_BYTES:
                rules = acl_znodes.parse_acls(path, data)
            elif data == self._large_znodes.get(pattern):
                rules = self.acls.rules(pattern)
            else:
                rules = await self._threads.run(acl_znodes.parse_acls, path, data, limiter=self._limiter)
            return StoredAcls(rules, data, stat.version)
        except MalformedZnode as error:
            known = self.acls.rules(pattern)
            consequence = (
                "the cached ACLs remain in force" if known else "only super users can access its resources"
            )
            self._unreadable.report(error, f"{consequence}; delete these ACLs and create them again")
            return StoredAcls(known or acl_znodes.DENY_ALL, None, stat.version)

    # Creating and deleting.

    def find(self, acl_filter: AclFilter) -> list[tuple[ResourcePattern, list[AclEntry]]]:
        """Return the cached ACLs that match. This is slow with many ACLs, and may run in a worker thread."""
        return self.acls.find(acl_filter)

    async def create(self, bindings: Sequence[tuple[ResourcePattern, AclEntry]]) -> list[ApiError | None]:
        """Create ACLs, and return None or an error for each, in order."""
        invalid = {pattern: validate_pattern(pattern) for pattern, _ in bindings}
        added: dict[ResourcePattern, list[AclEntry]] = {}
        for pattern, entry in bindings:
            if invalid[pattern] is None:
                added.setdefault(pattern, []).append(entry)
        failed = await self._update(
            {pattern: partial(with_entries, entries=entries) for pattern, entries in added.items()}
        )
        return [invalid[pattern] or failed.get(pattern) for pattern, _ in bindings]

    def deletion_candidates(self, filters: Sequence[AclFilter]) -> dict[ResourcePattern, list[int]]:
        """Map each pattern that may have ACLs to delete to the indexes of its filters. Like `find`, this can be slow."""
        found: dict[ResourcePattern, list[int]] = {}
        for number, acl_filter in enumerate(filters):
            for pattern in {
                *explicit_patterns(acl_filter),
                *(pattern for pattern, _ in self.acls.find(acl_filter)),
            }:
                found.setdefault(pattern, []).append(number)
        return found

    async def delete(
        self, filters: Sequence[AclFilter], candidates: Mapping[ResourcePattern, Sequence[int]]
    ) -> DeleteResults:
        """Delete the matching ACLs, and return those of each filter, each with None or an error.

        `candidates` is the result of `deletion_candidates`.
        """
        found: dict[ResourcePattern, dict[int, list[AclEntry]]] = {}

        def without(pattern: ResourcePattern, rules: AclRules) -> AclRules:
            """Remove the matching entries. This runs again after a concurrent change."""
            found[pattern] = {
                number: filters[number].matching_entries(rules) for number in candidates[pattern]
            }
            return without_entries(rules, chain.from_iterable(found[pattern].values()))

        failed = await self._update({pattern: partial(without, pattern) for pattern in sorted(candidates)})
        deleted: DeleteResults = [[] for _ in filters]
        for pattern, chosen in found.items():
            for number, entries in chosen.items():
                deleted[number] += [(pattern, entry, failed.get(pattern)) for entry in entries]
        return deleted

    async def _update(
        self, changes: Mapping[ResourcePattern, RulesUpdate]
    ) -> dict[ResourcePattern, ApiError]:
        """Apply the changes to the stored ACLs and notify all brokers. Return the errors by pattern."""
        failed: dict[ResourcePattern, ApiError] = {}
        patterns = list(changes)
        async with self._lock:
            for start in range(0, len(patterns), PATTERNS_PER_TRANSACTION):
                chunk = patterns[start : start + PATTERNS_PER_TRANSACTION]
                try:
                    with trio.CancelScope(shield=True):  # Whatever is written must also reach the cache.
                        failed |= await self._write({pattern: changes[pattern] for pattern in chunk})
                except ZkError as error:
                    logger.warning("Cannot write ACLs to the metadata store (KAFKA_STORAGE_ERROR): %s", error)
                    api_error = ApiError(
                        ErrorCode.KAFKA_STORAGE_ERROR,
                        f"Cannot write to the metadata store: {error}; try again.",
                    )
                    failed |= dict.fromkeys(chunk, api_error)
        return failed

    async def _write(self, changes: Mapping[ResourcePattern, RulesUpdate]) -> dict[ResourcePattern, ApiError]:
        """Write the changes in as few transactions as possible. A pattern whose ACLs exceed one znode gets an error."""
        while True:
            before = await map_concurrently(list(changes), self._read)
            after = await self._threads.run(apply_updates, [*changes.values()], before)
            steps: list[Step] = []
            for pattern, old, new in zip(changes, before, after, strict=True):
                if new is not old:
                    steps.append(write_step(acl_znodes.path_of(pattern), new.data, new.version))
                    steps.append(
                        self._notifications[pattern.pattern_type].create(acl_znodes.format_change(pattern))
                    )
            if sum(map(max_size, steps)) > MAX_MULTI_BYTES:
                if len(changes) == 1:
                    return dict.fromkeys(changes, ApiError(ErrorCode.INVALID_REQUEST, TOO_MANY_ACLS_MESSAGE))
                chunk = list(changes.items())
                middle = len(chunk) // 2
                return await self._write(dict(chunk[:middle])) | await self._write(dict(chunk[middle:]))
            if steps:
                for notifications in self._notifications.values():
                    await notifications.purge()
                try:
                    await self._store.multi(steps)
                except MultiError as error:
                    if not isinstance(error.error, CONFLICT_ERRORS):
                        raise
                    await self._store.ensure_paths(acl_znodes.PATHS)
                    continue
                logger.info("Changed the ACLs of %s", format_patterns(changes))
            for pattern, new in zip(changes, after, strict=True):
                await self._update_cache(pattern, new)
            self._notify()
            return {}


def apply_updates(changes: Iterable[RulesUpdate], stored: Iterable[StoredAcls]) -> list[StoredAcls]:
    """Return the new ACLs of each pattern. An unchanged pattern keeps the identical object."""
    found = []
    for change, before in zip(changes, stored, strict=True):
        rules = change(before.rules)
        data = acl_znodes.format_acls(rules) if rules and rules != before.rules else None
        found.append(before if rules == before.rules else before._replace(rules=rules, data=data))
    return found


def write_step(path: str, data: bytes | None, version: int | None) -> Step:
    """Return the step that creates, updates or deletes a znode. `data` is None if no ACLs remain."""
    if version is None:
        return Create(path, data)
    return Delete(path, version) if data is None else SetData(path, data, version)


def validate_pattern(pattern: ResourcePattern) -> ApiError | None:
    """Return an error if the pattern's znode would be that of another name."""
    if acl_znodes.resource_name(pattern.name) == pattern.name:
        return None
    message = f"The resource name {pattern.name!r} is reserved: the ACLs of another name are stored under it."
    return ApiError(ErrorCode.INVALID_REQUEST, message)


def explicit_patterns(acl_filter: AclFilter) -> list[ResourcePattern]:
    """Return the patterns that a filter names explicitly. Their ACLs may exist before this broker is notified."""
    if (
        not acl_filter.name
        or acl_filter.pattern_type == MATCH
        or acl_filter.resource_type not in {*ResourceType}
    ):
        return []
    found = [
        ResourcePattern(acl_filter.resource_type, acl_filter.name, pattern_type)
        for pattern_type in (LITERAL, PREFIXED)
    ]
    return [each for each in found if acl_filter.matches_pattern(each) and validate_pattern(each) is None]


MAX_LOGGED_PATTERNS = 10


def format_patterns(patterns: Iterable[ResourcePattern]) -> str:
    listed = [
        f"{ResourceType(each.resource_type).name.lower()} {each.name}{'*' if each.pattern_type == PREFIXED else ''}"
        for each in patterns
    ]
    return ", ".join(listed[:MAX_LOGGED_PATTERNS]) + (
        f" and {len(listed) - MAX_LOGGED_PATTERNS} others" if len(listed) > MAX_LOGGED_PATTERNS else ""
    )
