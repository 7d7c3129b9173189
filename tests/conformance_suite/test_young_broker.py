"""A broker that lacks most APIs, or whose ApiVersions response is malformed, is not blamed for anything else."""

from __future__ import annotations

import socketserver
import struct
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.processes.process import PYKBROKER
from wire.api_keys import API_VERSIONS, METADATA
from wire.messages.api_versions import ApiVersion, ApiVersionsResponse
from wire.messages.metadata import MetadataResponse, MetadataResponseBroker

APIS = [
    ApiVersion(api_key=API_VERSIONS, min_version=0, max_version=0),
    ApiVersion(api_key=METADATA, min_version=0, max_version=1),
]


@contextmanager
def young_broker(after_api_versions: bytes = b"") -> Iterator[tuple[str, set[int]]]:
    """Yield the address of a broker with only ApiVersions and Metadata, and the keys of the APIs that it receives."""
    received_keys: set[int] = set()

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            while size := self.rfile.read(4):
                key, version, correlation_id = struct.unpack_from(
                    ">hhi", self.rfile.read(int.from_bytes(size, "big"))
                )
                received_keys.add(key)
                if key == API_VERSIONS:
                    response = ApiVersionsResponse(error_code=35 if version else 0, api_keys=APIS)
                    parts = [*ApiVersionsResponse.build(0, response), after_api_versions]
                elif key == METADATA:
                    brokers = [MetadataResponseBroker(node_id=0, host="127.0.0.1", port=port)]
                    parts = MetadataResponse.build(
                        version, MetadataResponse(brokers=brokers, controller_id=0)
                    )
                else:
                    return
                body = b"".join(map(bytes, parts))
                self.wfile.write(struct.pack(">ii", len(body) + 4, correlation_id) + body)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        port = server.server_address[1]
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"127.0.0.1:{port}", received_keys
        finally:
            server.shutdown()
            thread.join()


def run_check(address: str, folder: Path) -> subprocess.CompletedProcess[str]:
    check = "metadata/test_metadata.py::test_internal_topics[v1]"
    command = [*PYKBROKER, "conformance", address, check, "--workers=1"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=100)


def test_check_whose_setup_needs_a_missing_api_is_unsupported(tmp_path: Path) -> None:
    with young_broker() as (address, received_keys):
        done = run_check(address, tmp_path)
    assert "the broker does not advertise FindCoordinator" in done.stdout, done.stdout + done.stderr
    assert received_keys == {API_VERSIONS, METADATA}


def test_malformed_api_versions_stops_the_run_before_any_check(tmp_path: Path) -> None:
    with young_broker(after_api_versions=b"\0\0\0\0") as (address, _):
        done = run_check(address, tmp_path)
    assert "ApiVersions or Metadata fails, which every check needs" in done.stderr, done.stdout + done.stderr
    assert (done.returncode, done.stdout) == (2, "")
