"""Rereading of `controller.quorum.voters` from the settings file of a running voter.

An edit counts only if the node could start with the file, and if a line break follows the list. The start of a list is often
a valid list too, so nothing else would reveal a half-written file.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable

import trio

from pykbroker.base.machine.threads import run_abandonable
from pykbroker.base.program_log import get_logger
from pykbroker.config.file_view import HOST_FILES
from pykbroker.config.kraft_quorum import VOTERS, Voter, parse_voters
from pykbroker.config.loading import LoadedSettings
from pykbroker.config.normalization import has_placeholder, normalize_value, with_canonical_names
from pykbroker.config.properties import parse_properties_file
from pykbroker.errors import StartError

logger = get_logger("pykbroker.settings")


class VotersFile:
    """The list of voters in a settings file.

    Args:
        load: Loads all settings as at startup.
        voters: The list with which the node has started.
    """

    def __init__(self, path: str, load: Callable[[], LoadedSettings], voters: tuple[Voter, ...]) -> None:
        self._path = path
        self._load = load
        self._voters = voters
        self._was_read = False
        self._value: str | None = None  # The setting's text when the file was last accepted.
        self._problem = ""
        self._limiter = trio.CapacityLimiter(1)

    async def read(self) -> tuple[Voter, ...]:
        """Return the last valid list. A file system that hangs does not delay a cancellation."""
        try:
            await run_abandonable(self.refresh, self._limiter)
        except OSError as error:
            self._report(str(error))
        return self._voters

    def refresh(self) -> tuple[Voter, ...]:
        """Read the file, log a new problem, and return the last valid list. This blocks."""
        try:
            self._apply_edit()
        except (StartError, ValueError) as error:
            self._report(str(error))
        else:
            self._problem = ""
        self._was_read = True
        return self._voters

    def _apply_edit(self) -> None:
        text = self._read_text()
        value = _value_in(text)
        if value == self._value:
            return
        if value is None:
            raise ValueError("the file no longer has this setting")
        # This also spares an unedited file the checks below.
        if (
            not has_placeholder(value)
            and parse_voters(VOTERS, normalize_value(VOTERS, value, self._path)) == self._voters
        ):
            self._value = value
            return
        if _value_in(f"{text}x") != value:
            raise ValueError("no line break follows the list, so the file may be half-written; add one")

        voters = parse_voters(VOTERS, self._load().config.value(VOTERS) or "")
        if not voters:
            raise ValueError("the list is empty")
        if self._read_text() == text:  # Otherwise the loaded file is not the one that was checked.
            self._value = value
            self._voters = voters

    def _read_text(self) -> str:
        if not os.path.isfile(self._path):  # Opening a pipe would block.
            raise ValueError("it is missing, or is not a regular file")
        return HOST_FILES.read_text(self._path, "--config", errors="surrogateescape")

    def _report(self, problem: str) -> None:
        # A file that has just started the node is no cause for a warning, even if it cannot be read again.
        if problem != self._problem:
            level = logging.WARNING if self._was_read else logging.INFO
            logger.log(level, "Not rereading %s from %s: %s", VOTERS, self._path, problem)
        self._problem = problem


def _value_in(text: str) -> str | None:
    return with_canonical_names(parse_properties_file(text)).get(VOTERS)
