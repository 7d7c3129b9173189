"""The start and the end of an `import --append` that can be resumed. tools/client/append_journal.py has the idea."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager

from pykbroker.tools.client.append_journal import Journal, JournalFile, read_starts, read_written
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.key_placement import KeyPlacer
from pykbroker.tools.client.partial_import import PartitionTail, require_prefix
from pykbroker.tools.client.record_files.partitioning import AssignedChunk
from pykbroker.tools.client.record_writer import RecordWriter

RESUME_HINT = "; run the same command with --resume to write the rest"


class AppendRun:
    """The import of one file into a topic that may have other records."""

    def __init__(self, cluster: Cluster, topic: str, source: str, file: JournalFile) -> None:
        self._file = file
        self._cluster = cluster
        self._topic = topic
        self._source = source
        self._resumed: Journal | None = None

    def resume(self, placer: KeyPlacer) -> dict[int, PartitionTail]:
        """Return what the interrupted run has written, and let the placer continue with its partitioner."""
        self._resumed = self._file.load()
        if self._resumed is None:
            raise CommandError(
                f"no interrupted import of {self._source} into {self._topic} is known: it has finished, or has written"
                f" nothing, or its journal {self._file.path} is missing"
            )
        placer.resume(self._resumed.placement)
        return read_written(self._cluster, self._topic, self._resumed)

    def refuse_repetition(self, read_chunks: Callable[[KeyPlacer], Iterable[AssignedChunk]]) -> None:
        """Raise CommandError if an interrupted run has written the beginning of this same file."""
        try:
            journal = self._file.load()
            if journal is None:
                return
            tails = read_written(self._cluster, self._topic, journal)
            placer = KeyPlacer(self._cluster, self._topic, journal.placement)
            require_prefix(read_chunks(placer), tails, f"topic {self._topic}", self._source)
        except CommandError as error:
            if error.code is not None and not error.is_unauthorized:
                raise
            return  # The file may be a new one with the same name.
        if count := sum(tail.end for tail in tails.values()):
            raise CommandError(
                f"an unfinished import has already written {count:,} of the records of {self._source} to {self._topic};"
                f" add --resume to write only the rest, or delete {self._file.path} to write all of them again"
            )

    @contextmanager
    def writing(self, writer: RecordWriter, placer: KeyPlacer, imported: Mapping[int, int]) -> Iterator[str]:
        """Keep a journal while the block writes, and yield the end of the message about an incomplete import.

        Args:
            imported: The number of records that earlier runs have written to each partition.
        """
        resume_hint = self._begin(writer, placer, imported)
        try:
            yield resume_hint
        except BaseException:
            may_have_written = self._resumed is not None or writer.written or writer.is_waiting
            if not may_have_written:
                self._file.delete()
            raise
        self._file.delete()

    def _begin(self, writer: RecordWriter, placer: KeyPlacer, imported: Mapping[int, int]) -> str:
        if self._resumed is not None:
            writer.continue_as(self._resumed.producer, imported)
            journal = self._resumed._replace(placement=placer.chosen)
        elif (producer := writer.request_id()) is not None:
            journal = Journal(producer, read_starts(self._cluster, self._topic), placer.chosen)
        else:
            self._file.delete()
            return "; --resume will not work, because this user gets no producer ID"

        if journal != self._resumed:
            try:
                self._file.save(journal)
            except OSError as error:
                return f"; --resume will not work, because {self._file.path} cannot be written ({error.strerror})"
        return RESUME_HINT
