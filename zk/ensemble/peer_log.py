"""Logging for failures that repeat on every retry, such as an unreachable or misconfigured peer."""

from __future__ import annotations

import logging
import ssl

import trio

INTERVAL_S = 60.0
MAX_KEYS = 100


class RateLimitedLog:
    """Log each distinct message at most once per `INTERVAL_S`, with the number of repetitions that were suppressed.

    Peers choose parts of the messages, so at most `MAX_KEYS` distinct ones are logged per interval.
    """

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._recent: dict[str, tuple[float, int]] = {}  # message -> time of the last line, suppressed since

    def info(self, message: str, *arguments: object) -> None:
        self._log(logging.INFO, message % arguments)

    def warning(self, message: str, *arguments: object) -> None:
        self._log(logging.WARNING, message % arguments)

    def error(self, message: str, *arguments: object) -> None:
        self._log(logging.ERROR, message % arguments)

    def _log(self, level: int, text: str) -> None:
        now = trio.current_time()
        logged_at, suppressed = self._recent.get(text, (now - INTERVAL_S - 1, 0))
        if now - logged_at < INTERVAL_S:
            self._recent[text] = logged_at, suppressed + 1
            return
        self._recent.pop(text, None)
        if len(self._recent) >= MAX_KEYS:
            oldest = next(iter(self._recent))
            if now - self._recent[oldest][0] < INTERVAL_S:
                return
            del self._recent[oldest]
        self._recent[text] = now, 0
        self._logger.log(level, "%s%s", text, f" (repeated {suppressed} times)" if suppressed else "")


def describe(error: BaseException) -> str:
    """Return the reason to log for an exception, or for the first exception of a group."""
    while True:
        if isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        elif type(error) in (OSError, trio.BrokenResourceError) and error.__cause__ is not None:
            error = error.__cause__  # Trio wraps the system's errors.
        else:
            break
    if isinstance(error, trio.TooSlowError):
        return "timed out"
    if isinstance(error, ConnectionRefusedError):
        return "connection refused"
    if isinstance(error, ssl.SSLError) and getattr(error, "reason", None):
        return f"TLS failed: {getattr(error, 'verify_message', error.reason)}"
    return getattr(error, "strerror", None) or str(error) or "connection closed"
