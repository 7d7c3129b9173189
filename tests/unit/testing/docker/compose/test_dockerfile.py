"""A Dockerfile gives a service its base image, variables, files and command."""

from __future__ import annotations

import pytest

from pykbroker.testing.docker.containers.service import Service
from tests.support.run.compose import Load


def built(load: Load, dockerfile: str, keys: str = "build: .") -> Service:
    files = {"Dockerfile": dockerfile, "scripts/setup.sh": "true", "a.conf": "a"}
    return load(f"\nkafka:\n  {keys}", files=files)["kafka"]


STAGES = """
    ARG TAG=3.8.0
    FROM apache/kafka:${TAG} AS base
    ARG TAG
    ENV KAFKA_AUTHORIZER_CLASS_NAME=x RELEASE=$TAG
    COPY a.conf /etc/kafka/
    FROM base AS dev
    ENV STAGE dev
    FROM alpine
    ENV STAGE=other
"""


def test_stage_inherits_from_an_earlier_stage(load: Load) -> None:
    service = built(load, STAGES, "build: {context: ., target: dev, args: {TAG: 3.9.1}}")
    assert service.image == "apache/kafka:3.9.1"
    assert service.environment == {"KAFKA_AUTHORIZER_CLASS_NAME": "x", "RELEASE": "3.9.1", "STAGE": "dev"}
    assert service.files.read_text("/etc/kafka/a.conf", "") == "a"


def test_last_stage_is_built_by_default(load: Load) -> None:
    service = built(load, STAGES)
    assert (service.image, service.environment) == ("alpine", {"STAGE": "other"})


def test_quotes_continuations_and_here_documents(load: Load) -> None:
    service = built(
        load,
        """
        FROM apache/kafka
        ENV A="x y" \\
            # a comment
            B='$A' C=a\\ b
        ENV D=$A E=${NONE:-e}x F="\\$A \\n"
        RUN <<EOF
        ENV INSIDE=1
        EOF
        """,
    )
    assert service.environment == {"A": "x y", "B": "$A", "C": "a b", "D": "x y", "E": "ex", "F": "$A \\n"}


def test_working_directory_copies_and_command(load: Load) -> None:
    dockerfile = """
        FROM apache/kafka
        WORKDIR /app
        COPY --chmod=755 scripts/*.sh .
        RUN chmod +x setup.sh
        ENTRYPOINT ["./setup.sh"]
        CMD echo $A
    """
    service = built(load, dockerfile)
    assert (service.working_dir, service.command) == ("/app", ["./setup.sh", "/bin/sh", "-c", "echo $A"])
    assert service.files.is_file("/app/setup.sh")
    assert not service.report.warnings
    assert built(load, dockerfile, "build: .\n  entrypoint: other").command == ["other"]


@pytest.mark.parametrize(
    ("instruction", "is_error", "reason"),
    [
        ("RUN apt-get install jq", False, "`RUN apt-get install jq` has no effect"),
        ("COPY --from=builder /agent.jar /opt/", False, "has no effect"),
        (
            "RUN echo ssl.client.auth=required >> /opt/kafka/config/server.properties",
            True,
            "server's settings",
        ),
        ("COPY missing/server.properties /mnt/shared/config/", True, "server's settings"),
        ('ENV KAFKA_AUTHORIZER_CLASS_NAME="x', True, "line 2: ENV: a quote is not closed"),
    ],
)
def test_instruction_that_is_not_applied_is_reported(
    load: Load, instruction: str, is_error: bool, reason: str
) -> None:
    report = built(load, f"FROM apache/kafka\n{instruction}\n").report
    (finding,) = report.errors if is_error else report.warnings
    assert finding.key == "build"
    assert reason in finding.message


@pytest.mark.parametrize(
    ("start", "folder"),
    [
        ("FROM bitnami/kafka:3.7", "/opt/bitnami/kafka/config"),
        ("FROM apache/kafka:3.9.0", "/opt/kafka/config/kraft"),
        ("FROM apache/kafka", "/opt/kafka/bin"),
        ("FROM apache/kafka", "/mnt/shared/config"),
        ("FROM confluentinc/cp-kafka", "/etc/kafka/secrets"),
        ("FROM alpine", "/etc"),
        ("FROM alpine\nRUN chmod 777 /tmp && mkdir -p /a /b/c", "/b"),
        ("FROM alpine\nWORKDIR /a\nWORKDIR /b", "/a"),
        ("FROM alpine\nCOPY scripts /a", "/a"),
    ],
)
def test_file_is_copied_into_an_existing_folder(load: Load, start: str, folder: str) -> None:
    files = built(load, f"{start}\nCOPY a.conf {folder}\nCOPY a.conf {folder}/renamed").files
    assert files.read_text(f"{folder}/a.conf", "") == "a"
    assert files.read_text(f"{folder}/renamed", "") == "a"
