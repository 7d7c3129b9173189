"""Delete versions, subjects and contexts.

Deletion has two steps. A soft delete hides a version, but its schema can still be fetched by ID. A hard delete removes it.
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.tools.registry.decisions.commands import (
    LATEST,
    Decision,
    DeleteContext,
    DeleteSubject,
    DeleteVersion,
)
from pykbroker.tools.registry.decisions.registration import require_writable
from pykbroker.tools.registry.errors import (
    context_not_empty,
    reference_exists,
    subject_not_found,
    subject_not_soft_deleted,
    subject_soft_deleted,
    version_not_found,
    version_not_soft_deleted,
    version_soft_deleted,
)
from pykbroker.tools.registry.names import context_prefix, parse_subject
from pykbroker.tools.registry.records import (
    CONFIG,
    CONTEXT,
    DELETE_SUBJECT,
    MODE,
    NOOP,
    Key,
    StoreRecord,
    Version,
    settings_record,
)
from pykbroker.tools.registry.subjects import HIGHEST_IDS, Subjects


def delete_version(subjects: Subjects, command: DeleteVersion) -> Decision:
    """Decide the deletion of a version. The result is its number."""
    subject, number, permanent = command
    history = subjects.versions(subject, include_deleted=True)
    version = subjects.latest(subject) if number == LATEST else subjects.version(subject, number, True)
    if version is None:
        raise version_not_found(number) if history else subject_not_found(subject)
    if version.is_deleted and not permanent:
        raise version_soft_deleted(subject, version.version)
    require_writable(subjects, subject)
    if subjects.referrers(subject, version.version, include_deleted=permanent):
        raise reference_exists(subject, version.version)
    if not permanent:
        return Decision((version._replace(is_deleted=True).to_record(),), version.version)
    if not version.is_deleted:
        raise version_not_soft_deleted(subject, version.version)
    changes = hard_delete(subjects, [version]) + (
        delete_settings(subjects, subject) if len(history) == 1 else []
    )
    return Decision(tuple(changes), version.version)


def delete_subject(subjects: Subjects, command: DeleteSubject) -> Decision:
    """Decide the deletion of a subject. The result is the list of its version numbers."""
    subject, permanent = command
    if not subjects.versions(subject, include_deleted=True):
        raise subject_not_found(subject)
    versions = subjects.versions(subject, include_deleted=permanent)
    if not versions:
        raise subject_soft_deleted(subject)
    require_writable(subjects, subject)
    for version in versions:
        referrers = subjects.referrers(subject, version.version, include_deleted=permanent)
        if any(referrer.subject != subject for referrer in referrers):
            raise reference_exists(subject, version.version)
        if permanent and not version.is_deleted:
            raise subject_not_soft_deleted(subject)
    numbers = [version.version for version in versions]
    if not permanent:
        return Decision((settings_record(DELETE_SUBJECT, subject, {"version": numbers[-1]}),), numbers)
    # Newest first, because a version can refer to older versions of the same subject.
    changes = hard_delete(subjects, reversed(versions)) + delete_settings(subjects, subject)
    return Decision(tuple(changes), numbers)


def delete_context(subjects: Subjects, command: DeleteContext) -> Decision:
    if subjects.has_subjects(context_prefix(command.context), include_deleted=True):
        raise context_not_empty(command.context)
    return Decision((StoreRecord(Key(CONTEXT, command.context), None),), None)


def hard_delete(subjects: Subjects, versions: Iterable[Version]) -> list[StoreRecord]:
    """Return tombstones, after a record of the highest IDs. A client can cache an ID forever, so none is reused."""
    highest_ids = StoreRecord(Key(NOOP), {HIGHEST_IDS: dict(subjects.highest_ids)})
    return [highest_ids, *(StoreRecord(version.key, None) for version in versions)]


def delete_settings(subjects: Subjects, subject: str) -> list[StoreRecord]:
    """Return tombstones for the config and mode of a subject that loses its last version."""
    if not parse_subject(subject).subject:  # A subject with an empty name shares these keys with its context.
        return []
    stores = ((MODE, subjects.modes), (CONFIG, subjects.configs))
    return [StoreRecord(Key(kind, subject), None) for kind, store in stores if subject in store]
