"""The switch to the future log at the end of a log directory move, and its crash recovery (KIP-113).

The future log has the suffix -future until it has caught up. Then the current log is renamed to -delete, and the future
log takes its name. So startup always finds one of three states:

    both logs                    the move was in progress, and starts again
    only the future log          the current log was already renamed, so the future log is complete and replaces it
    only the current log         the move has finished, or never started

A future log is also alone if the current log was lost during the move, for example with its disk. It may then lack
records, and keeps its name for as long as the partition waits for the lost log (server/partitions/missing_logs.py). To tell
the two apart, the renamed log gets the future log's ID (log_incarnation.py).

A repair is a move within one directory, which only the damage marker starts again. If its old log has files to keep, that
is renamed to -stray instead, until those files are in the new log's quarantine. A crash in between leaves them there.

If a long name was shortened, partition.metadata identifies the topic. Kafka counterpart:
LogManager.replaceCurrentWithFutureLog.
"""

from __future__ import annotations

import errno
import re
from collections.abc import Callable, Container
from contextlib import ExitStack

from pykbroker.base.machine.files import move_directory, wait_for_busy_files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.log.checkpoints import read_topic_id
from pykbroker.log.directories.log_dir import LogDir, log_path, start_errors
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.log_names import DELETE, FUTURE, NAME_MAX, STRAY, marked_path
from pykbroker.log.directories.move_copy import LogMove
from pykbroker.log.log import Log
from pykbroker.log.segments.quarantine import Quarantine, list_quarantine

logger = get_logger("pykbroker.log.move_switch")  # Operators set its level by this name.

FUTURE_NAME = re.compile(r"(?P<topic>.*)-(?P<partition>\d{1,10})\.[0-9a-f]+-future")


class RollbackPendingError(OSError):
    """The reason why a log rejects appends until `roll_back` has succeeded."""


def begin(dirs: LogManager, log: Log, destination: LogDir, unique: bytes, now_ms: int) -> LogMove:
    """Start a move. `unique` are 16 random bytes for the future log's name."""
    if not dirs.is_present(destination):
        raise OSError(errno.ENOENT, "the log directory was moved or unmounted", destination.path)
    path = marked_path(f"{destination.path}/{log.topic}-{log.partition}", unique, FUTURE)
    with ExitStack() as on_failure:
        on_failure.callback(_discard, dirs, path)
        future_log = Log.open(
            dirs.files, path, log.topic, log.partition, log.settings, now_ms, pool=dirs.pool
        )
        on_failure.callback(future_log.abandon)
        if log.topic_id is not None:
            future_log.set_topic_id(log.topic_id)
        on_failure.pop_all()
    move = LogMove(log, destination, future_log, unique)
    dirs.moves[log.topic, log.partition] = move
    return move


def begin_repair(dirs: LogManager, log: Log, unique: bytes, now_ms: int) -> LogMove:
    directory = next(each for each in dirs.dirs if (log.topic, log.partition) in each.logs)
    move = begin(dirs, log, directory, unique, now_ms)
    move.is_repair = True
    return move


def interrupt(dirs: LogManager, move: LogMove) -> None:
    """Stop a move at shutdown. The next startup resumes it."""
    dirs.moves.pop((move.log.topic, move.log.partition), None)
    move.future_log.abandon()


def cancel(dirs: LogManager, move: LogMove) -> None:
    """Cancel a move, and delete the future log unless the current log has lost its name."""
    interrupt(dirs, move)
    if move.renamed_path is None:
        _discard(dirs, move.future_log.path)


def _discard(dirs: LogManager, future_path: str) -> None:
    """Schedule the deletion of a future log. Under its own name, a crash in a later switch could make it the log."""
    deleted_path = future_path.removesuffix(FUTURE) + DELETE
    try:
        dirs.files.rename(future_path, deleted_path)
    except OSError:
        deleted_path = future_path
    dirs.pending_deletion.append(deleted_path)


def replace(dirs: LogManager, move: LogMove) -> Log:
    """Replace the current log with the future log, which must have caught up. Return it under its final name.

    Raises:
        OSError: The current log stays in use, once `roll_back` has succeeded.
    """
    old = move.log
    future_log = move.future_log
    to = move.destination
    key = old.topic, old.partition
    future_log.increment_log_start_offset(move.log_start_offset)
    if move.is_repair:
        to.checkpoints.log_starts.cap(key, move.log_start_offset)
        to.checkpoints.cleaned_upto.cap(key, 0)  # The sources may be less compacted.
    else:
        future_log.damage.add(old.damage.offsets, old.damage.reason)  # The copy has the same gaps.
    has_files_to_keep = move.is_repair and (move.keeps_old_segments or list_quarantine(old.files, old.path))
    dirs.cap_checkpoints(key, future_log.recovery_point, keeps_log_start=True)
    to.journals.disown_entries(future_log)
    path = log_path(to, key)
    renamed_path = marked_path(old.path, move.unique, STRAY if has_files_to_keep else DELETE)
    move_directory(dirs.files, old.path, renamed_path)
    with ExitStack() as undo:
        move.renamed_path = renamed_path
        undo.callback(roll_back, dirs, move)
        dirs.files.rename(future_log.path, path)
        undo.pop_all()
    move.renamed_path = None
    new = future_log
    new.relocate(dirs.pool, path)
    new.refresh_quarantine()
    new.update_settings(old.settings)  # They may have changed during the move.
    new.protected_end = old.protected_end
    # Both log directories have this offset in their checkpoints.
    new.flush_state.durable_log_start = min(old.flush_state.durable_log_start, new.log_start_offset)
    new.truncations = old.truncations  # for requests that wait for its records, it is the same log
    # Until the renames are synced, a crash can bring the old log back, and with it only what that had flushed.
    new.flush_state.lower_recovery_point(old.flushed_offset)
    new.flush_state.unsynced_parents = to.path, old.path.rpartition("/")[0]
    del dirs.moves[key]
    old.abandon()
    for directory in dirs.dirs:
        directory.logs.pop(key, None)
    if has_files_to_keep:
        move.stray_path = renamed_path
    else:
        dirs.pending_deletion.append(renamed_path)
    to.logs[key] = dirs.logs[key] = new
    return new


def quarantine_old_files(dirs: LogManager, move: LogMove, unique: bytes) -> None:
    """Move the files that a repair keeps into the new log, and have the rest deleted. This runs in a worker thread."""
    new = move.future_log
    stray_path = move.stray_path
    assert stray_path is not None
    for file in list_quarantine(dirs.files, stray_path):
        new.files.rename(f"{stray_path}/{file.name}", f"{new.path}/{file.name}")
    if move.keeps_old_segments:
        quarantine = Quarantine(new.files, new.path, move.log.log_end_offset)
        # The newest segment goes first, so that a metadata recovery never prefers what a crash leaves here.
        for segment in move.log.segments[::-1]:
            _, _, name = segment.handle.path.rpartition("/")
            if segment.size and dirs.files.exists(f"{stray_path}/{name}"):
                quarantine.take_foreign_file(f"{stray_path}/{name}", segment.base_offset)
    new.files.sync_directory(new.path)
    deleted_path = marked_path(new.path, unique, DELETE)
    dirs.files.rename(stray_path, deleted_path)
    dirs.pending_deletion.append(deleted_path)


def roll_back(dirs: LogManager, move: LogMove) -> None:
    """Give both logs their former names back after a failed switch.

    As long as the disk refuses, a startup would delete the current log. So the future log must stay, and the current
    log must reject appends, which the future log would lack.
    """
    old = move.log
    assert move.renamed_path is not None
    try:
        if not dirs.files.exists(move.future_log.path):
            dirs.files.rename(log_path(move.destination, (old.topic, old.partition)), move.future_log.path)
        dirs.files.rename(move.renamed_path, old.path)
    except OSError as error:
        if old.failure is None:
            reason = f"cannot restore the log's name: {error.strerror}"
            old.fail(RollbackPendingError(error.errno, reason, old.path))
            logger.error(
                "Rejecting appends until a failed log directory move is rolled back: %s", old.failure
            )
    else:
        move.renamed_path = None
        old.clear_failure(RollbackPendingError)


def resume(
    dirs: LogManager, name_of: Callable[[bytes], str | None], awaited: Container[TopicPartition] = ()
) -> dict[TopicPartition, LogDir]:
    """Return the destination of each move that the last run left unfinished. Call this after `LogManager.load`.

    `name_of` returns a topic's name by ID. A future log whose topic is unknown is left alone, unless it is empty.
    One that is all that is left of an `awaited` log is only recorded in `dirs.held_copies`.
    """
    unfinished: dict[TopicPartition, LogDir] = {}
    for to in dirs.dirs:
        for name in to.future_logs:
            path = f"{to.path}/{name}"
            match = FUTURE_NAME.fullmatch(name)
            if match is None:
                continue
            topic: str | None = match["topic"]
            may_be_shortened = len(name) == NAME_MAX
            if may_be_shortened:
                with start_errors(to.path):
                    topic_id = read_topic_id(dirs.files, path)
                topic = None if topic_id is None else name_of(topic_id)
            if topic is None:
                if dirs.is_empty_log(path):  # the last run ended before it wrote the topic ID
                    dirs.pending_deletion.append(path)
                continue
            key = topic, int(match["partition"])
            if key in dirs.deferred:
                _discard(dirs, path)
                was_repair = to in dirs.deferred[key]
                if not was_repair:
                    unfinished[key] = to
                continue
            if key in awaited:
                dirs.held_copies[key] = to, path
                continue
            # Startup must fail if this does, or the partition would get a new, empty log.
            with start_errors(to.path), wait_for_busy_files():
                promote(dirs, key, to, path)
        to.future_logs.clear()
    return unfinished


def promote(dirs: LogManager, key: TopicPartition, to: LogDir, future_path: str) -> None:
    """Make a future log the partition's log, or raise OSError."""
    dirs.files.rename(future_path, log_path(to, key))
    dirs.deferred[key] = [to]
    dirs.held_copies.pop(key, None)
    dirs.files.sync_directory(to.path)  # before the renamed log is removed
