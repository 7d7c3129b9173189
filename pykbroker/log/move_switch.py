"""How a log comes to stand in another directory of its broker, and what a stop in the middle leaves (KIP-113).

The copy has a name of its own, which says what it is, until it has everything. Then the first one is renamed to one that is
to be removed, and the copy takes its name. So at every moment a start finds one of three things:

    the log, and a copy          the move was under way: it begins anew
    a copy alone                 the log had been renamed: the copy has everything, and is the log
    the log alone                it is done, or never began

Where a long name was cut short, partition.metadata says whose copy it is. (Kafka: LogManager.replaceCurrentWithFutureLog)
"""

from __future__ import annotations

import errno
import re
from collections.abc import Callable
from contextlib import ExitStack

from pykbroker.log.checkpoints import read_topic_id
from pykbroker.log.log import Log
from pykbroker.log.log_dir_owner import LogDir, log_path, start_errors
from pykbroker.log.log_dirs import LogDirs
from pykbroker.log.log_names import DELETE, NAME_MAX, marked_path
from pykbroker.log.move_copy import Move
from pykbroker.machine.files import move_directory, waiting_for_others
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger

logger = get_logger(__name__)

COPY = re.compile(r"(?P<topic>.*)-(?P<partition>\d{1,10})\.[0-9a-f]+-future")


class Nameless(OSError):
    """Why a log takes nothing until `take_back` has gone well."""


def begin(dirs: LogDirs, log: Log, to: LogDir, unique: bytes, now_ms: int) -> Move:
    """unique: random bytes for the name. Raises: OSError."""
    if not dirs.is_there(to):
        raise OSError(errno.ENOENT, "it was moved or unmounted", to.path)
    move = dirs.moves[log.topic, log.partition] = Move(dirs.files, dirs.pool, log, to, unique, now_ms)
    return move


def interrupt(dirs: LogDirs, move: Move) -> None:
    """The broker stops; the next start goes on."""
    dirs.moves.pop((move.log.topic, move.log.partition), None)
    move.copy.abandon()


def give_up(dirs: LogDirs, move: Move) -> None:
    """The log stays where it is, if it has its name."""
    interrupt(dirs, move)
    if move.log_is_at is None:
        dirs.doomed.append(move.copy.path)


def replace(dirs: LogDirs, move: Move, unique: bytes, now_ms: int) -> Log:
    """The copy, which has everything, is the log from now on. Returns it, opened in its place.

    Raises: OSError; then the first one stays the log, once `take_back` has gone well.
    """
    old, copy, to = move.log, move.copy, move.to
    key = old.topic, old.partition
    copy.advance_start(old.log_start_offset)
    copy.end_close(copy.begin_close())  # not made durable: the recovery point says how far it is
    dirs.bound(key, copy.recovery_point)
    path, doomed = log_path(to, key), marked_path(old.path, unique, DELETE)
    move_directory(dirs.files, old.path, doomed)
    with ExitStack() as undo:
        move.log_is_at = doomed
        undo.callback(take_back, dirs, move)
        dirs.files.rename(copy.path, path)
        new = Log.open(
            dirs.files,
            path,
            *key,
            old.settings,
            now_ms,
            pool=dirs.pool,
            recovery_point=copy.recovery_point,
            log_start_offset=old.log_start_offset,
            clean=True,
        )
        undo.pop_all()
    move.log_is_at = None
    new.cuts = old.cuts  # it is the same log for who waits for its records
    del dirs.moves[key]
    old.abandon()
    for directory in dirs.dirs:
        directory.logs.pop(key, None)
    dirs.doomed.append(doomed)
    to.logs[key] = dirs.logs[key] = new
    return new


def take_back(dirs: LogDirs, move: Move) -> None:
    """After `replace` has failed, both get their former names. For as long as the disk refuses that, a start would remove
    the first one. So the copy must stay, and nothing may be appended that it lacks.
    """
    old = move.log
    assert move.log_is_at is not None
    try:
        if not dirs.files.exists(move.copy.path):
            dirs.files.rename(log_path(move.to, (old.topic, old.partition)), move.copy.path)
        dirs.files.rename(move.log_is_at, old.path)
    except OSError as error:
        if old.failure is None:
            old.failure = Nameless(error.errno, f"it cannot get its name back: {error.strerror}", old.path)
            logger.error("a log takes no records for now: %s", old.failure)
    else:
        move.log_is_at = None
        if isinstance(old.failure, Nameless):
            old.failure = None


def resume(dirs: LogDirs, name_of: Callable[[bytes], str | None]) -> dict[TopicPartition, LogDir]:
    """After `LogDirs.load`: what the last run was moving, and where to. name_of: a topic by its id; what no topic is known
    of stays as it is, unless it is empty. Raises: StartError.
    """
    unfinished: dict[TopicPartition, LogDir] = {}
    for to in dirs.dirs:
        for name in to.copies:
            path, match = f"{to.path}/{name}", COPY.fullmatch(name)
            if match is None:
                continue
            topic: str | None = match["topic"]
            if len(name) == NAME_MAX:
                with start_errors(to.path):
                    topic_id = read_topic_id(dirs.files, path)
                topic = None if topic_id is None else name_of(topic_id)
            if topic is None:
                if dirs.holds_nothing(path):  # the last run ended before it wrote the id
                    dirs.doomed.append(path)
                continue
            key = topic, int(match["partition"])
            if key in dirs.resting:
                dirs.doomed.append(path)
                unfinished[key] = to
                continue
            # Without it the partition would get an empty log, which would count.
            with start_errors(to.path), waiting_for_others():
                dirs.files.rename(path, log_path(to, key))
            dirs.resting[key] = [to]
        to.copies.clear()
    return unfinished
