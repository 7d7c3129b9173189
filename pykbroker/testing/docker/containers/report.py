"""Collect the input of a service that pykbroker does not apply.

Each key, variable, file and command of a started service is applied, or is known to have no effect on clients, or is
reported here. The report is an error if the input could affect security or listeners, or if it names a file that is not
found. Otherwise it is a warning, and the service starts.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from pykbroker.base.program_log import get_logger
from pykbroker.errors import ExitCode, StartError

logger = get_logger(__package__)


class Finding(NamedTuple):
    """One piece of input that was not applied.

    Attributes:
        key: The compose key, environment variable or setting that the user has to change.
        message: What was not applied and why; for an error, also the fix.
    """

    key: str
    message: str

    def __str__(self) -> str:
        return f"{self.key}: {self.message}"


@dataclass
class Report:
    """The findings for one service. They count only if the service is started or its commands are applied."""

    warnings: list[Finding] = field(default_factory=list)
    errors: list[Finding] = field(default_factory=list)

    def warn(self, key: str, message: str) -> None:
        if (finding := Finding(key, message)) not in self.warnings:
            self.warnings.append(finding)

    def error(self, key: str, message: str) -> None:
        if (finding := Finding(key, message)) not in self.errors:
            self.errors.append(finding)

    def flush(self, service: str) -> None:
        """Log the warnings that have not been logged yet, with the name of the service.

        Raises:
            StartError: The first error, if there is one. `errors_of_service` adds the name of the service.
        """
        for finding in self.warnings:
            logger.warning("%s: %s", service, finding)
        self.warnings.clear()
        if self.errors:
            raise StartError(str(self.errors[0]), ExitCode.CONFIG)
