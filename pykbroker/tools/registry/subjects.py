"""The registry's state in memory: subjects, versions, configs and modes (Confluent's LookupCache). Only `apply` changes it.

An ID belongs to the first schema that has it in the topic. A record that gives the ID to another schema is ignored, as in
Confluent's registry. `highest_ids` also covers hard-deleted schemas, so that no ID is ever reused.

One thread applies records while others read. A lock keeps readers from seeing a half-applied record. Every request needs
that lock, so methods that scan all subjects hold it only to take a snapshot.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from functools import wraps
from threading import RLock
from typing import Any, Concatenate, ParamSpec, TypeVar

from pykbroker.base.program_log import get_logger
from pykbroker.tools.registry.fields import Document
from pykbroker.tools.registry.names import (
    CONTEXT_WILDCARD,
    DEFAULT_CONTEXT,
    GLOBAL_CONTEXT,
    context_of,
    context_prefix,
    is_in_scope,
    parse_subject,
    qualify_with_parent,
)
from pykbroker.tools.registry.records import (
    CONFIG,
    MALFORMED,
    SCHEMA,
    Key,
    StoreRecord,
    Version,
    needs_repair,
    read_config,
    read_version,
    serialize_key,
    settings_record,
)

logger = get_logger(__name__)

HIGHEST_IDS = "highestIds"
"""The field of a NOOP record that holds the highest ID ever assigned in each context."""
DEFAULT_CONFIG = {"compatibilityLevel": "BACKWARD", "validateFields": False, "validateNewSchemas": True}
DEFAULT_MODE = "READWRITE"
INHERITED_FIELDS = (
    "normalize",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
    "compatibilityPolicy",
    "compatibilityGroup",
)
"""What a subject with a config of its own still takes from the global config."""

SubjectVersion = tuple[str, int]
P = ParamSpec("P")
T = TypeVar("T")


def synchronized(method: Callable[Concatenate[Subjects, P], T]) -> Callable[Concatenate[Subjects, P], T]:
    @wraps(method)
    def locked(self: Subjects, /, *args: P.args, **kwargs: P.kwargs) -> T:
        with self._lock:
            return method(self, *args, **kwargs)

    return locked


class Subjects:
    """The result of all records applied so far.

    Args:
        default_config: Overrides DEFAULT_CONFIG. It applies wherever no stored config has the field.
        is_mode_mutable: Whether clients may change modes (`mode.mutability`).
    """

    def __init__(self, default_config: Document = DEFAULT_CONFIG, is_mode_mutable: bool = True) -> None:
        self._default_config = {**DEFAULT_CONFIG, **default_config}
        self.is_mode_mutable = is_mode_mutable
        self._lock = RLock()
        self._versions: dict[str, dict[int, Version]] = {}
        self._users_by_id: dict[tuple[str, int], dict[str, set[int]]] = {}
        """For each context and ID, the subjects and their version numbers that have the ID."""
        self._ids_by_digest: dict[tuple[str, bytes], int] = {}
        self._referrers: dict[SubjectVersion, set[SubjectVersion]] = defaultdict(set)
        self._foreign_keys: dict[Key, set[bytes]] = defaultdict(set)
        self._needs_repair: set[Key] = set()
        self.highest_ids: dict[str, int] = {}
        self.configs: dict[str | None, Document] = {}
        self.modes: dict[str | None, str] = {}
        self.contexts: dict[str, None] = {}

    # Applying records

    @synchronized
    def apply(self, key: Key, value: Document | None, timestamp_ms: int = 0, raw_key: bytes = b"") -> None:
        """Apply one record. `raw_key` is its key as bytes, which another registry may have serialized differently."""
        if raw_key and raw_key != serialize_key(key):
            self._foreign_keys[key].add(raw_key)
        try:
            self._apply(key, value, timestamp_ms)
            self._needs_repair.discard(key)
            if value is not None and needs_repair(key, value):
                self._needs_repair.add(key)
        except MALFORMED as error:
            logger.warning("Skipping a malformed record in the schemas topic: %.200s: %.200r", key, error)

    def _apply(self, key: Key, value: Document | None, timestamp_ms: int) -> None:
        match key.kind:
            case "SCHEMA" if value is not None:
                self._put(
                    read_version(value, timestamp_ms)._replace(subject=key.name or "", version=key.version)
                )
            case "SCHEMA":
                self._remove(key.name or "", key.version)
            case "CONFIG" if value is not None:
                self.configs[key.name] = read_config(value)
            case "CONFIG":
                self.configs.pop(key.name, None)
            case "MODE" if value is not None:
                self.modes[key.name] = str(value["mode"])
            case "MODE":
                self.modes.pop(key.name, None)
            case "CONTEXT" if key.name is not None:
                if value is None:
                    self.contexts.pop(key.name, None)
                else:
                    self.contexts[key.name] = None
            case "DELETE_SUBJECT" if value is not None:
                versions = self._versions.get(value["subject"], {})
                for number, version in versions.items():
                    if number <= value["version"]:
                        versions[number] = version._replace(is_deleted=True)
            case "CLEAR_SUBJECT" if value is not None:
                for version in [*self.versions_in_scope(value.get("subject"))]:
                    if version.is_deleted:
                        self._remove(version.subject, version.version)
            case "NOOP" if value is not None:
                for context, schema_id in value.get(HIGHEST_IDS, {}).items():
                    self._raise_highest_id(context, int(schema_id))

    def _raise_highest_id(self, context: str, schema_id: int) -> None:
        self.highest_ids[context] = max(self.highest_ids.get(context, 0), schema_id)

    def _put(self, new: Version) -> None:
        context, digests = context_of(new.subject), (new.digest, new.content_digest)
        self._raise_highest_id(context, new.id)
        holder = self.by_id(new.id, context)
        if holder is not None and holder.text != new.text:
            logger.warning(
                "Ignoring version %d of subject %.200s: its ID %d belongs to another schema",
                new.version,
                new.subject,
                new.id,
            )
            return
        self._remove(new.subject, new.version)
        self._versions.setdefault(new.subject, {})[new.version] = new
        self._users_by_id.setdefault((context, new.id), {}).setdefault(new.subject, set()).add(new.version)
        for digest in digests:
            self._ids_by_digest[context, digest] = new.id
        for target in reference_targets(new):
            self._referrers[target].add((new.subject, new.version))

    def _remove(self, subject: str, number: int) -> None:
        versions = self._versions.get(subject, {})
        old = versions.pop(number, None)
        if old is None:
            return
        if not versions:
            del self._versions[subject]
        context = context_of(subject)
        users = self._users_by_id[context, old.id]
        users[subject].remove(number)
        if not users[subject]:
            del users[subject]
        if not users:
            del self._users_by_id[context, old.id]
            for digest in old.digest, old.content_digest:
                if self._ids_by_digest.get((context, digest)) == old.id:
                    del self._ids_by_digest[context, digest]
        for target in reference_targets(old):
            self._referrers[target].remove((subject, number))
            if not self._referrers[target]:
                del self._referrers[target]

    # Subjects and versions

    def names(self, include_deleted: bool = False, prefix: str = CONTEXT_WILDCARD) -> list[str]:
        """Return the sorted names of the subjects that start with `prefix`."""
        with self._lock:
            names = [*self._versions]
        return sorted(
            [name for name in names if has_prefix(name, prefix) and self._exists(name, include_deleted)]
        )

    @synchronized
    def _exists(self, subject: str, include_deleted: bool) -> bool:
        versions = self._versions.get(subject, {}).values()
        return any(include_deleted or not version.is_deleted for version in versions)

    def has_subjects(self, scope: str, include_deleted: bool = False) -> bool:
        """Return whether the subject, or any subject in the context, has a version."""
        if parse_subject(scope).subject:
            return self._exists(scope, include_deleted)
        return any(is_in_scope(name, scope) for name in self.names(include_deleted))

    @synchronized
    def versions(self, subject: str, include_deleted: bool = False) -> list[Version]:
        """Return the versions of a subject, oldest first."""
        versions = self._versions.get(subject, {})
        ordered = (versions[number] for number in sorted(versions))
        return [version for version in ordered if include_deleted or not version.is_deleted]

    @synchronized
    def version(self, subject: str, number: int, include_deleted: bool = False) -> Version | None:
        version = self._versions.get(subject, {}).get(number)
        return None if version is None or (version.is_deleted and not include_deleted) else version

    def latest(self, subject: str) -> Version | None:
        return next(reversed(self.versions(subject)), None)

    def versions_in_scope(self, scope: str | None) -> Iterator[Version]:
        """Yield all versions of a subject or a context, including the soft-deleted ones."""
        for name in self.names(include_deleted=True):
            if is_in_scope(name, scope):
                yield from self.versions(name, include_deleted=True)

    @synchronized
    def by_id(
        self, schema_id: int, context: str = DEFAULT_CONTEXT, subject: str | None = None
    ) -> Version | None:
        """Return the latest version with this ID in `subject`, or in the first subject that used the ID."""
        users = self._users_by_id.get((context, schema_id), {})
        name = next(iter(users), None) if subject is None else subject
        return None if name not in users else self._versions[name][max(users[name])]

    @synchronized
    def all_by_id(self, schema_id: int, context: str, include_deleted: bool = False) -> list[Version]:
        """Return the latest version with this ID in each subject."""
        users = self._users_by_id.get((context, schema_id), {})
        versions = [self._versions[name][max(numbers)] for name, numbers in users.items()]
        return [version for version in versions if include_deleted or not version.is_deleted]

    @synchronized
    def id_by_digest(self, digest: bytes, context: str) -> int | None:
        schema_id = self._ids_by_digest.get((context, digest))
        return schema_id if (context, schema_id) in self._users_by_id else None

    @synchronized
    def referrers(self, subject: str, number: int, include_deleted: bool = False) -> list[Version]:
        """Return the versions that refer to this one."""
        keys = sorted(self._referrers.get((subject, number), ()))
        versions = [self._versions[name][version] for name, version in keys]
        return [version for version in versions if include_deleted or not version.is_deleted]

    # Queries of the writer

    @synchronized
    def foreign_keys(self, key: Key) -> set[bytes]:
        """Return the other serializations of a key in the topic. Compaction needs a tombstone for each."""
        return {*self._foreign_keys.get(key, ())}

    @synchronized
    def take_repairs(self) -> list[StoreRecord]:
        """Return, only once, the records that replace those for which `needs_repair` holds."""
        keys, self._needs_repair = sorted(self._needs_repair, key=repr), set()
        versions = [self.version(key.name or "", key.version, True) for key in keys if key.kind == SCHEMA]
        configs = [
            settings_record(CONFIG, key.name, self.configs[key.name]) for key in keys if key.kind == CONFIG
        ]
        return [version.to_record() for version in versions if version is not None] + configs

    def reflects(self, change: StoreRecord) -> bool:
        """Return whether the state is as this record would leave it."""
        key, value = change
        match key.kind:
            case "SCHEMA":
                version = self.version(key.name or "", key.version, include_deleted=True)
                return value is None if version is None else version.to_record() == change
            case "CONFIG":
                return self.configs.get(key.name) == (None if value is None else read_config(value))
            case "MODE":
                return self.modes.get(key.name) == (None if value is None else value["mode"])
            case "CONTEXT":
                return (key.name in self.contexts) == (value is not None)
            case "DELETE_SUBJECT" if value is not None:
                return all(each.version > value["version"] for each in self.versions(key.name or ""))
        return True

    # Configs and modes. A scope is a subject, a context, or None for the global scope.

    def config(self, scope: str | None) -> Document | None:
        """Return the scope's own config, or None if it has none. The global scope always has one."""
        own = self.configs.get(scope, {} if is_global(scope) else None)
        return None if own is None else self._with_level(own)

    def effective_config(self, scope: str | None) -> Document:
        own = None if scope is None else self.configs.get(scope)
        if own is None:
            return self._with_level(inherited(self.configs, scope) or {})
        common = {
            name: value for name, value in self.configs.get(None, {}).items() if name in INHERITED_FIELDS
        }
        return self._with_level({**common, **own})

    def setting(self, subject: str, field: str) -> Any:
        """Return one field of the effective config, or the registry's default for it."""
        return self.effective_config(subject).get(field, self._default_config.get(field))

    def _with_level(self, config: Document) -> Document:
        level = config.get("compatibilityLevel", self._default_config["compatibilityLevel"])
        return {**config, "compatibilityLevel": level}

    def mode(self, scope: str | None) -> str | None:
        """Return the scope's own mode, or None if it has none. The global scope always has one."""
        return self.modes.get(scope, DEFAULT_MODE if is_global(scope) else None)

    def effective_mode(self, scope: str | None) -> str:
        return self.modes.get(scope) or inherited(self.modes, scope) or DEFAULT_MODE


def is_global(scope: str | None) -> bool:
    return scope is None or parse_subject(scope) == (GLOBAL_CONTEXT, "")


def inherited(settings: Mapping[str | None, T], scope: str | None) -> T | None:
    """Return the config or mode of the scope's context, or else that of the global context."""
    context = DEFAULT_CONTEXT if scope is None else context_of(scope)
    fallback = settings.get(context_prefix(GLOBAL_CONTEXT))
    return settings.get(context_prefix(context) or None, fallback)


def has_prefix(name: str, prefix: str) -> bool:
    """Return whether a subject matches a `subjectPrefix`, which applies within one context unless it has the wildcard."""
    actual, wanted = parse_subject(name), parse_subject(prefix.removeprefix(CONTEXT_WILDCARD))
    in_context = prefix.startswith(CONTEXT_WILDCARD) or actual.context == wanted.context
    return in_context and actual.subject.startswith(wanted.subject)


def reference_targets(version: Version) -> set[SubjectVersion]:
    return {(qualify_with_parent(version.subject, each.subject), each.version) for each in version.references}
