"""The relay's memory does not depend on the size of a body. Run this file with -s to see the figure."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from docker import DockerClient

from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.engine.session import Session
from tests.support.run.containers import API_VERSIONS, connect, host_port, start
from tests.support.run.forwarding import forwarding_process, replace_route

MIB, COUNT = 1024 * 1024, int(os.environ.get("RELAY_MIB", "100"))


def peak_bytes(process: subprocess.Popen) -> int:
    return 1024 * int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0])


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_large_body_is_relayed_in_both_directions_while_a_broker_responds(upstream: Session) -> None:
    def body() -> Iterator[bytes]:
        for number in range(COUNT):
            yield bytes(MIB)
            if number % 20 == 0:
                with connect(port) as connection:
                    connection.sendall(API_VERSIONS)
                    assert connection.recv(1)

    def build(request: Request) -> None:
        while size := int(request.rfile.readline(), 16):
            received.append(len(request.rfile.read(size + 2)) - 2)
        request.rfile.readline()
        request.send_chunks("text/plain", body())

    received = []
    replace_route(upstream, "/build", build)
    with (
        forwarding_process(upstream) as (process, endpoint),
        closing(DockerClient(endpoint, timeout=200)) as client,
    ):
        port, before = host_port(start(client)), peak_bytes(process)
        with client.api.post(f"{client.api.base_url}/build", data=body(), stream=True) as response:
            assert sum(map(len, response.iter_content(MIB))) == sum(received) == COUNT * MIB
        growth = peak_bytes(process) - before
    print(f"The peak memory grew by {growth / 1e6:.1f} MB.")
    assert growth < 20e6
