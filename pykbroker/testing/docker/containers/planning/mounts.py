"""Report the mounted files that look like a server's configuration but were not read."""

from __future__ import annotations

import os
import posixpath
import re

from pykbroker.testing.docker.containers.service import Service

CONFIGURATION = re.compile(
    r"(server|kafka|broker|controller|kraft|schema-registry|zookeeper)\.properties|zoo\.cfg"
    r"|redpanda\.yaml|\.bootstrap\.yaml|kafka_jaas\.conf"
)
CONFIGURATION_FOLDER = re.compile(r".*/(conf|config|secrets|certs)|/etc/(kafka|redpanda|schema-registry)")
IMAGE_SCRIPT = re.compile(
    r"/etc/(confluent|kafka)/docker/(configure\w*|ensure|launch|run|bash-config|(?!.*log4j).*\.(template|json))"
    r"|/opt/bitnami/scripts/.*\.sh|/usr/bin/start-kafka\.sh|/(docker-)?entrypoint\.sh"
    r"|.*/kafka-(server-start|run-class)(\.sh)?"
)
"""The files that an image's start depends on."""
SECURITY_SETTING = re.compile(r"^[^#\n]*(sasl|ssl|tls|authoriz|authenticat)", re.IGNORECASE | re.MULTILINE)


def report_unread_mounts(service: Service) -> None:
    """Report the mounted files that were not read. Call this after the service's settings were read.

    Raises:
        StartError: A mounted file cannot be read.
    """
    files, report = service.files, service.report
    uploaded = {path: each.source for path, each in files.changes.items() if each.source}
    for target, source in (files.mounts | uploaded).items():
        if source is None:
            continue
        if not os.path.exists(source):
            if CONFIGURATION.fullmatch(posixpath.basename(target)) or IMAGE_SCRIPT.fullmatch(target):
                report.error("volumes", f"{source} was not found")
            elif CONFIGURATION_FOLDER.fullmatch(target):
                report.warn("volumes", f"{source} was not found, so {target} is empty")
        elif os.path.isdir(source):
            if any(os.path.exists(os.path.join(source, each, "meta.properties")) for each in ("", "data")):
                report.warn("volumes", f"the data in {source} is not loaded; the broker starts empty")
            for name in files.names(target):
                _report_file(service, posixpath.join(target, name), is_named=False)
        else:
            _report_file(service, target, is_named=True)


def _report_file(service: Service, path: str, is_named: bool) -> None:
    """Report an unread file. `is_named` is False inside a mounted folder, which may also serve other services."""
    files, report = service.files, service.report
    if path in files.read_paths or not os.path.isfile(files.host_path(path) or ""):
        return
    if IMAGE_SCRIPT.fullmatch(path):
        if service.command_key != "entrypoint" or path.startswith(("/etc/", "/opt/")):
            report.error("volumes", f"{path} replaces a script of the image, and pykbroker cannot apply it")
    elif CONFIGURATION.fullmatch(posixpath.basename(path)):
        if service.family is not None:
            if is_named:
                report.warn("volumes", f"{path} is ignored, because {service.image} does not read it")
        elif SECURITY_SETTING.search(files.read_text(path, "volumes", errors="replace")) or "jaas" in path:
            fix = (
                "name the image's family with --image-family, or start the server with this file in `command`"
            )
            report.error("volumes", f"{path} has security settings, but the image is unknown; {fix}")
        else:
            report.warn("volumes", f"{path} is ignored, because pykbroker does not know the image")
