"""The container examples publish their ports only on 127.0.0.1, and advertise that address.

A wildcard would expose a broker without authentication, and a host without IPv6 cannot bind [::1].
"""

import re

import pytest

from tests.support.processes.doc_examples import DOCS


@pytest.mark.parametrize("name", ["Dockerfile", "README.md", "compose.yaml"])
def test_examples_use_only_the_ipv4_loopback_address(name):
    text = (DOCS / "container" / name).read_text()
    examples = " ".join(re.findall(r"(?:docker run|ports:) .*", text))
    published_hosts = re.findall(r'([^\s"]*?):?\d{4,5}:\d{4,5}', examples)
    assert set(published_hosts) == {"127.0.0.1"}
    assert "://localhost" not in " ".join(re.findall(r"KAFKA_ADVERTISED_LISTENERS: .*", text))
