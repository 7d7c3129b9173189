"""The BROKER_LOGGER config resource, through which Kafka's tools read and set log levels (KIP-412).

Levels have Kafka's names, and a change lasts until the process exits. A program that embeds a broker keeps its own
loggers, so `root` means the parent of the broker's loggers. Kafka counterparts: Log4jController, RuntimeLoggerManager.
"""

from __future__ import annotations

import logging

from pykbroker.base.program_log import get_logger
from pykbroker.core.controller.config_changes import Operation, check_changes
from pykbroker.core.controller.config_rules import ConfigAlteration, check_broker_name
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

logger = get_logger(__name__)

ROOT = "root"
PACKAGES = ("pykbroker", "wire", "zk")
LEVELS = {
    "FATAL": logging.CRITICAL,
    "ERROR": logging.ERROR,
    "WARN": logging.WARNING,
    "INFO": logging.INFO,
    "DEBUG": logging.DEBUG,
    "TRACE": 5,
}


def levels() -> dict[str, str]:
    """Return the effective level of each logger by name."""
    names = [
        name
        for name, each in logging.root.manager.loggerDict.items()
        if isinstance(each, logging.Logger) and name.partition(".")[0] in PACKAGES
    ]
    return {name: _name_of(_logger(name).getEffectiveLevel()) for name in [ROOT, *sorted(names)]}


def alter_levels(alteration: ConfigAlteration, broker_id: int, validate_only: bool) -> None:
    """Set or reset log levels, either all or none. Raise ApiError with INVALID_REQUEST or INVALID_CONFIG."""
    check_changes(alteration.changes)
    check_broker_name(alteration.name, broker_id)
    known = levels()
    for change in alteration.changes:
        if change.operation not in (Operation.SET, Operation.DELETE):
            operation = Operation(change.operation).name
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                f"{operation} operation is not allowed for the BROKER_LOGGER resource",
            )
        if change.name not in known:
            raise ApiError(ErrorCode.INVALID_CONFIG, f"Logger {change.name} does not exist!")
        if change.operation == Operation.DELETE:
            if change.name == ROOT:
                message = f"Removing the log level of the {ROOT} logger is not allowed"
                raise ApiError(ErrorCode.INVALID_REQUEST, message)
        elif change.value not in LEVELS:
            raise ApiError(
                ErrorCode.INVALID_CONFIG,
                f"Cannot set the log level of {change.name} to {change.value} as it is not a supported log level."
                f" Valid log levels are {', '.join(sorted(LEVELS))}",
            )
    if validate_only:
        return
    for change in alteration.changes:
        level = LEVELS[change.value or ""] if change.operation == Operation.SET else logging.NOTSET
        _logger(change.name).setLevel(level)
        logger.warning(
            "Set the log level of %s to %s", change.name, _name_of(_logger(change.name).getEffectiveLevel())
        )


def _logger(name: str) -> logging.Logger:
    return logging.getLogger(PACKAGES[0] if name == ROOT else name)


def _name_of(level: int) -> str:
    """Return Kafka's name for the lowest level that is at least `level`, or FATAL if there is none."""
    return next((name for name, number in reversed(LEVELS.items()) if number >= level), "FATAL")
