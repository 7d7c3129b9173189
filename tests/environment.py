"""A pytest plugin that hides the caller's environment variables from the tests. A test sets those that it needs."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from fnmatch import fnmatchcase

import pytest

HIDDEN = {
    "They configure pykbroker or its clients.": (
        "PYKBROKER_*",
        "*KAFKA_*",
        "*BOOTSTRAP_SERVERS",
        "ZOO_*",
        "*ZOOKEEPER_*",
        "SCHEMA_REGISTRY_*",
        "CLUSTER_ID",
        "LOG_DIR",
        "NOTIFY_SOCKET",
        "KRB5*",
    ),
    "They select a container engine, or show that this is a container.": (
        "DOCKER_*",
        "COMPOSE_*",
        "TESTCONTAINERS_*",
        "KUBERNETES_*",
        "container",
    ),
    "They change the output of the programs that the tests start.": (
        "COLUMNS",
        "LINES",
        "*COLOR",
        "*COLORS",
        "PYTEST_ADDOPTS",
        "PYTHONWARNINGS",
        "PYTHONUNBUFFERED",
        "PYTHONIOENCODING",
    ),
    "Git sets them for a hook, and a test's own repository must not use them.": (
        "GIT_DIR",
        "GIT_INDEX_FILE",
        "GIT_WORK_TREE",
    ),
}
"""The patterns of the hidden variables, listed under why they are hidden."""

TEST_OPTIONS = (
    "PYKBROKER_CHECK_SKIPS",
    "PYKBROKER_KILL_RECORDS",
    "PYKBROKER_KILL_ROUNDS",
    "PYKBROKER_PLAIN",
    "PYKBROKER_PROTOCOL_DIR",
    "PYKBROKER_TEST_IS_ISOLATED",
    "PYKBROKER_WINE_RUN",
    "PYKBROKER_WIRE_CHECK",
    "ZOOKEEPER_KILL_ROUNDS",
)
"""The exceptions, with which the caller configures the test run itself."""

DOWNLOADING_TESTS = (
    "compat-tests/clients/",
    "tests/apache/",
    "tests/deployment/image.py",
    "tests/deployment/routed.py",
    "tests/processes/docker/other_clients.py",
)
"""The tests that download packages. They keep the caller's proxy, except for loopback addresses."""

SAVED_PROXIES = "CALLERS_PROXY_VARIABLES"
"""The environment variable in which the workers inherit the hidden proxy variables, as JSON."""


def is_hidden(name: str) -> bool:
    patterns = [pattern for patterns in HIDDEN.values() for pattern in patterns]
    return name not in TEST_OPTIONS and any(fnmatchcase(name, pattern) for pattern in patterns)


def hide_callers_variables() -> None:
    """Remove the variables from this process. Call this before importing a module that copies the environment."""
    proxies = {name: value for name, value in os.environ.items() if name.lower().endswith("_proxy")}
    for name in list(os.environ):
        if name in proxies or is_hidden(name):
            del os.environ[name]
    if proxies:
        direct_hosts = proxies.get("no_proxy") or proxies.get("NO_PROXY") or ""
        if direct_hosts != "*":
            proxies["no_proxy"] = f"localhost,127.0.0.1,::1,{direct_hosts}".rstrip(",")
        os.environ[SAVED_PROXIES] = json.dumps(proxies)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        if item.nodeid.startswith(DOWNLOADING_TESTS):
            for name, value in json.loads(os.environ.get(SAVED_PROXIES, "{}")).items():
                patch.setenv(name, value)
        return (yield)
