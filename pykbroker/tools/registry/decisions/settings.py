"""Change the config or the mode of a subject, a context or the whole registry."""

from __future__ import annotations

from pykbroker.tools.registry.decisions.commands import (
    Decision,
    DeleteConfig,
    DeleteMode,
    SetMode,
    UpdateConfig,
)
from pykbroker.tools.registry.decisions.compatibility import LEVELS
from pykbroker.tools.registry.decisions.deletion import hard_delete
from pykbroker.tools.registry.decisions.registration import require_writable
from pykbroker.tools.registry.errors import (
    invalid_compatibility_level,
    invalid_mode,
    not_permitted,
    reference_exists,
    subject_not_found,
)
from pykbroker.tools.registry.names import GLOBAL_CONTEXT, context_of, is_in_scope, parse_subject
from pykbroker.tools.registry.records import (
    CLEAR_SUBJECT,
    CONFIG,
    MODE,
    Key,
    StoreRecord,
    read_config,
    settings_record,
)
from pykbroker.tools.registry.subjects import Subjects

MODES = ("READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT", "FORWARD")


def update_config(subjects: Subjects, command: UpdateConfig) -> Decision:
    """Decide a config update. The result is the scope's whole new config."""
    scope, fields = command
    level = fields.get("compatibilityLevel")
    if level is not None:
        if level.upper() not in LEVELS:
            raise invalid_compatibility_level()
        fields = {**fields, "compatibilityLevel": level.upper()}
    require_writable(subjects, scope)
    config = read_config({**subjects.configs.get(scope, {}), **fields})
    return Decision((settings_record(CONFIG, scope, config),), config)


def delete_config(subjects: Subjects, command: DeleteConfig) -> Decision:
    """Decide the deletion of a config. The result is the deleted config."""
    old = subjects.config(command.scope)
    if old is None:
        raise subject_not_found(command.scope or "")
    require_writable(subjects, command.scope)
    return Decision((StoreRecord(Key(CONFIG, command.scope), None),), old)


def set_mode(subjects: Subjects, command: SetMode) -> Decision:
    """Decide a mode change. The result is the new mode."""
    scope, mode, force = command
    if mode is not None:
        mode = mode.upper()
        if mode not in MODES:
            raise invalid_mode()
    if mode == "FORWARD" and (scope is None or parse_subject(scope) != (GLOBAL_CONTEXT, "")):
        raise invalid_mode("Forward mode only supported on global level")
    require_mutable_mode(subjects)
    if mode is None:
        return Decision((StoreRecord(Key(MODE, scope), None),), None)
    starts_import = mode == "IMPORT" and subjects.effective_mode(scope) != "IMPORT" and not force
    changes = clear_for_import(subjects, scope) if starts_import else []
    return Decision((*changes, settings_record(MODE, scope, {"mode": mode})), mode)


def clear_for_import(subjects: Subjects, scope: str | None) -> list[StoreRecord]:
    """Hard-delete the soft-deleted versions in a scope, because an import must start from an empty one."""
    versions = [*subjects.versions_in_scope(scope)]
    if any(not version.is_deleted for version in versions):
        raise not_permitted("Cannot import since found existing subjects")
    for version in versions:
        if subjects.referrers(version.subject, version.version, include_deleted=True):
            raise reference_exists(version.subject, version.version)
    return [*hard_delete(subjects, versions), settings_record(CLEAR_SUBJECT, scope, {})]


def delete_mode(subjects: Subjects, command: DeleteMode) -> Decision:
    """Decide the deletion of a mode. The result is the deleted mode."""
    scope, recursive = command
    old = subjects.mode(scope)
    if old is None and not recursive:
        raise subject_not_found(scope or "")
    require_mutable_mode(subjects)
    names = [scope] if scope in subjects.modes else []
    if recursive and (scope is None or not parse_subject(scope).subject):
        names += [
            name
            for name in [*subjects.modes]
            if name is not None and name != scope and is_in_scope(name, scope or "")
            if context_of(name) != GLOBAL_CONTEXT
        ]
    return Decision(tuple(StoreRecord(Key(MODE, name), None) for name in names), old)


def require_mutable_mode(subjects: Subjects) -> None:
    if not subjects.is_mode_mutable:
        raise not_permitted("Mode changes are not allowed")
