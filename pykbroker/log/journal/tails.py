"""The journal's steps for one open log: linking it, and taking and committing its *tail*, the bytes that are not durable.

A tail is read back from the page cache when its round begins, so an append does nothing for the journal.
"""

from __future__ import annotations

import errno

from pykbroker.log.flushing.journal_link import JournalEntry, JournalLink
from pykbroker.log.log import Log


def can_link(log: Log) -> bool:
    """Return whether the log lacks a link for its active segment, and its next flush could open one."""
    active = log.segments.active
    link = log.flush_state.link
    if link is not None:
        is_usable = link.segment is active and not link.is_limited
        if is_usable or not link.is_synced:
            return False
    are_others_flushed = log.recovery_point >= active.base_offset
    return (
        are_others_flushed and active.size > 0 and log.failure is None and not log.unflushed_truncation.is_set
    )


def link(log: Log, link_id: bytes) -> None:
    """Link the active segment of a log that `can_link` and has no running flush, or raise OSError."""
    log.flush_state.link = JournalLink(log.files, log.path, log.segments.active, link_id)
    log.flush_state.directory_changed = True


def tail_size(log: Log) -> int:
    """Return the size of the tail, or 0 if the journal cannot take it."""
    link = log.flush_state.link
    if link is None or not link.is_open or link.segment is not log.segments.active:
        return 0
    if log.failure is not None or log.unflushed_truncation.is_set or log.files.is_revoked:
        return 0
    return link.segment.size - link.flushed_position


def take_tail(log: Log) -> tuple[JournalLink, JournalEntry]:
    """Return the entry for a log that has a `tail_size`, or raise OSError."""
    link = log.flush_state.link
    assert link is not None
    segment = link.segment
    position = link.flushed_position
    data = segment.handle.open().pread(segment.size - position, position)
    if position + len(data) < segment.size:
        raise OSError(errno.EIO, "the segment is shorter than what was appended to it", segment.handle.path)

    link.journaled_position = segment.size
    entry = JournalEntry(
        link.marker.link_id,
        log.name,
        segment.base_offset,
        position,
        log.flushed_offset,
        log.log_end_offset,
        data,
    )
    return link, entry


def commit_tail(log: Log, link: JournalLink, entry: JournalEntry) -> None:
    """Count an entry's records as flushed after its round has succeeded, unless they may have been truncated since."""
    if link.is_open and link is log.flush_state.link:
        link.flushed_position = max(link.flushed_position, entry.end_position)
        log.flush_state.flushed_offset = max(log.flushed_offset, entry.end_offset)
