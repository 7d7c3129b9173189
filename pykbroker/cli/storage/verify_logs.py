"""`pykbroker verify-logs`: find damage in the logs of a running or stopped broker (log/verification/verifier.py)."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Sequence
from time import sleep
from typing import Any, cast

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles, Files, printable_path
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_json, print_line
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.checkpoints import META_PROPERTIES
from pykbroker.log.state.damage_marker import describe_offsets
from pykbroker.log.verification.listing import find_logs
from pykbroker.log.verification.marking import mark_log
from pykbroker.log.verification.replayed_view import ReplayedFiles
from pykbroker.log.verification.verifier import LogReport, LogVerifier
from pykbroker.tools.client.errors import print_notice

MIB = 1024 * 1024
DAMAGE_FOUND = 1
REREAD_PAUSE_S = 0.5
MAX_BURST_S = 0.1  # how much unused time the rate limit saves up


@command(
    "pykbroker verify-logs pykbroker-data",
    "pykbroker verify-logs /var/lib/pykbroker/log/orders-0",
    "pykbroker verify-logs /var/lib/pykbroker/log --mark",
    "pykbroker verify-logs /data/a /data/b --max-rate 20 --output json",
)
def verify_logs(
    directories: tuple[str, ...] = argument("DIR..."),
    max_rate: int | None = option("MIB", "Read at most this many MiB per second. [no limit]", minimum=1),
    mark: bool = flag("Mark each damaged log, so that its broker repairs it from the other replicas."),
    progress: bool = flag("Report progress even if standard error is not a terminal."),
    output: str = option(
        "", "Print text, or JSON for scripts.", shown_default="text", choices=["text", "json"]
    ),
) -> int:
    """Find corrupt or missing records in a broker's logs.

    DIR is a data directory, a log directory or a partition's directory. The broker may be running. Without --mark, the
    command changes nothing. The exit code is 0 if all logs are intact, 1 if one is damaged, and otherwise 74 if one could
    not be verified. It is also 74 if one could not be marked, and 66 if there are no logs, or if a DIR is none of these.
    See `pykbroker manual damaged-replicas`.
    """
    files = DiskFiles()
    paths = list_logs(files, directories)
    reports = []
    is_marked: dict[str, bool] = {}  # by path
    mark_errors = []
    with Progress(in_logs=progress) as line:
        pacer = Pacer(line, max_rate)
        replayed = ReplayedFiles(files)
        verifier = LogVerifier(cast(Files, replayed), pacer.on_read, lambda: sleep(REREAD_PAUSE_S))
        for number, path in enumerate(paths, 1):
            pacer.activity = f"Verifying log {number} of {len(paths)}"
            report = verifier.verify(path)
            if report is None:
                continue
            reports.append(report)
            # Retention or a move could outdate the findings before the last log is verified.
            if mark and report.findings:
                try:
                    is_marked[path] = mark_log(files, report)
                except OSError as error:
                    mark_errors.append(f"cannot mark {printable_path(path)}: {error.strerror}")
    if not reports:
        raise StartError("the logs were deleted or moved before they were verified", ExitCode.NOINPUT)
    if output == "json":
        print_json([report_json(report) for report in reports])
    else:
        print_reports(reports, marked_count=sum(is_marked.values()))
    for path, has_marker in is_marked.items():
        if not has_marker:
            print_notice(
                f"Not marking {printable_path(path)}: an intact log can have these findings too. If the other"
                " replicas do not share them, repair it manually"
            )
    for path, problem in replayed.errors.items():
        print_notice(f"The journal in {printable_path(path)} cannot be replayed completely: {problem}")
    if mark_errors:
        raise StartError("; ".join(mark_errors), ExitCode.IOERR)
    if any(report.findings for report in reports):
        return DAMAGE_FOUND
    return ExitCode.IOERR if replayed.errors or any(report.error for report in reports) else 0


def list_logs(files: Files, directories: Sequence[str]) -> list[str]:
    """Return the paths of all logs. Only a broker's log directory may have none, because any other may be a mount point."""
    paths = []
    for directory in directories:
        path = os.path.abspath(os.path.expanduser(directory))
        try:
            found = find_logs(files, path)
        except OSError as error:
            is_absent = isinstance(error, FileNotFoundError | NotADirectoryError)
            exit_code = ExitCode.NOINPUT if is_absent else ExitCode.IOERR
            raise StartError(f"cannot list {directory}: {error.strerror}", exit_code) from None
        is_formatted = any(files.exists(f"{each}/{META_PROPERTIES}") for each in (path, f"{path}/log"))
        if not found and not is_formatted:
            raise no_logs_error(directory)
        paths += found
    if not paths:
        raise no_logs_error(directories[0])
    return list(dict.fromkeys(paths))


def no_logs_error(directory: str) -> StartError:
    message = f"{directory} has no logs; give a directory of log.dirs, or a partition's directory in it"
    return StartError(message, ExitCode.NOINPUT)


class Pacer:
    """Shows the progress, and limits the reads to `max_rate` MiB per second."""

    def __init__(self, progress: Progress, max_rate: int | None) -> None:
        self._progress = progress
        self._max_rate = max_rate
        self._clock = SystemClock()
        self._bytes_read = 0
        self._next_read_s = self._clock.monotonic_ms() / 1000
        self.activity = ""

    def on_read(self, size: int) -> None:
        self._bytes_read += size
        self._progress.update(f"{self.activity}: {self._bytes_read // MIB:,} MiB read")
        if self._max_rate is None:
            return
        now_s = self._clock.monotonic_ms() / 1000
        self._next_read_s = max(self._next_read_s, now_s - MAX_BURST_S) + size / (self._max_rate * MIB)
        if self._next_read_s > now_s:
            sleep(self._next_read_s - now_s)


def status_of(report: LogReport) -> str:
    if report.findings:
        return "damaged"
    return "unverified" if report.error else "intact"


def report_json(report: LogReport) -> dict[str, Any]:
    return {
        "path": printable_path(report.path),
        "status": status_of(report),
        "start_offset": report.start_offset,
        "end_offset": report.end_offset,
        "findings": [
            {
                "kind": finding.kind,
                "first_offset": finding.offsets.start,
                "last_offset": finding.offsets.stop - 1,
                "reason": finding.reason,
            }
            for finding in report.findings
        ],
        "error": report.error or None,
    }


def print_reports(reports: Sequence[LogReport], marked_count: int) -> None:
    for report in reports:
        path = printable_path(report.path)
        for finding in report.findings:
            print_line(f"{path}: damaged within {describe_offsets(finding.offsets)}: {finding.reason}")
        if report.error:
            print_line(f"{path}: not verified: {report.error}")
        if len(reports) == 1 and status_of(report) == "intact":
            print_line(f"{path}: log start offset {report.start_offset}, log end offset {report.end_offset}")
    counts = Counter(status_of(report) for report in reports)
    summary = ", ".join(f"{count} {status}" for status, count in sorted(counts.items()))
    print_line(f"Checked {pluralize(len(reports), 'log')}: {summary}.")
    if counts["damaged"]:
        if marked_count:
            print_line(f"Marked {pluralize(marked_count, 'log')} for repair.")
        print_line("See 'Repair a damaged replica' in `pykbroker manual damaged-replicas`.")
