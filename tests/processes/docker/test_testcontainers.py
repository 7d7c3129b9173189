"""Testcontainers for Python and Java start their modules unchanged. other_clients.py has the other languages."""

from pathlib import Path

import pytest

from tests.support.run.client_programs import java, run


@pytest.mark.slower
@pytest.mark.timeout(900)
def test_java_modules_start_unchanged(certificates: Path) -> None:
    passed, errors = run(*java("java", "Latest"), certificates)
    assert passed == [
        "embedded ZooKeeper",
        "registry",
        "Apache",
        "Redpanda",
        "other image",
        "SASL over TLS",
        "restart",
    ]
    assert "Ryuk started" in errors
    assert "WARN org.testcontainers" not in errors
