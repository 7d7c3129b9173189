"""Mark a damaged log from outside its broker, which may be running.

A broker reads a log's marker when it opens the log. Listing thousands of logs again and again would be too expensive, so a
second file in the log directory makes a running broker look for new markers (server/upkeep/new_markers.py).

Intact logs from Apache Kafka can have a gap or an unusual transaction index (server/upkeep/repair/log_scan.py). Neither sets
a marker here: all replicas may share the gap, and none could then be repaired.
"""

from __future__ import annotations

import errno
import os

from pykbroker.base.machine.files import Files
from pykbroker.log.checkpoints import META_PROPERTIES
from pykbroker.log.directories.log_names import parse_log_name
from pykbroker.log.state.damage_marker import NEW_MARKERS_FILE, marker_name
from pykbroker.log.verification.verifier import LogReport


def mark_log(files: Files, report: LogReport) -> bool:
    """Create a marker that covers the report's certain findings, unless the log has one. Return False if there are none.

    Raises:
        OSError: The log cannot be marked.
    """
    findings = [each for each in report.findings if each.kind != "gap" and not each.may_be_from_kafka]
    if not findings:
        return False
    log_dir, name = os.path.split(report.path)
    if parse_log_name(name) is None or not files.exists(f"{log_dir}/{META_PROPERTIES}"):
        raise OSError(errno.EINVAL, "it is not in a broker's log directory")

    # A repair replaces the whole log, so an existing marker need not be extended.
    if all(finding.kind != "marker" for finding in findings):
        start = min(finding.offsets.start for finding in findings)
        stop = max(finding.offsets.stop for finding in findings)
        files.open(f"{report.path}/{marker_name(range(start, stop))}", create=True, write=False).close()
        files.sync_directory(report.path)
    files.open(f"{log_dir}/{NEW_MARKERS_FILE}", create=True, write=False).close()
    return True
