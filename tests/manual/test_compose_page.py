"""The examples of docs/testing/compose.md work, and its table has every image family."""

from __future__ import annotations

import re

import pytest

from pykbroker.errors import StartError
from pykbroker.testing.docker.containers.images.families import FAMILIES
from pykbroker.testing.docker.containers.planning.plan import Plan
from tests.support.paths import ROOT
from tests.support.run.compose import Load, running

PAGE = (ROOT / "docs" / "testing/compose.md").read_text(encoding="utf-8")
EXAMPLE, OVERRIDE = re.findall(r"^```yaml\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)


def test_example_creates_its_topic(load: Load) -> None:
    with running(load(EXAMPLE, environ={"KAFKA_PORT": "0"})) as stack:
        assert "orders" in stack.brokers["kafka"].topics


def test_override_removes_the_unsupported_setting(load: Load) -> None:
    text = f"{EXAMPLE}---\nservices: {{kafka: {{environment: {{KAFKA_PRINCIPAL_BUILDER_CLASS: com.example.Builder}}}}}}"
    with pytest.raises(StartError, match="KAFKA_PRINCIPAL_BUILDER_CLASS"):
        Plan([*load(text).values()])
    assert Plan([*load(text, OVERRIDE).values()]).spec.clusters


def test_every_family_is_listed() -> None:
    assert [each.name for each in FAMILIES if f"`{each.name}`" not in PAGE] == []
