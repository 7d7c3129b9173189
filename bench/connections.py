"""Measure the cost of new connections: SASL authentication, announced frames and stalled TLS handshakes.

    python bench/connections.py                 everything, in under a minute
    python bench/connections.py --only sasl     any of: sasl, announced, handshakes
    python bench/connections.py --share 0.1     a tenth of the counts

sasl           authentications per second from four threads, and the event loop's CPU time per SASL message;
               the first row is a baseline of ApiVersions on one open connection
announced      the memory for 1,000 connections that each announce 100 MiB and send one byte
handshakes     10,000 TLS connections, half silent and half stalled after the ClientHello: the memory, how many
               the broker has closed after 15 s, and other clients' latency meanwhile

Targets on an idle machine: 200 SCRAM authentications/s, 1 ms per message, 32 MiB, 250 MB, and no failure.
"""

from __future__ import annotations

import argparse
import os
import resource
import selectors
import socket
import ssl
import struct
import sys
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import lru_cache
from statistics import median

from procfs import CpuMeter, loop_cpu_s, resident_mb

from pykbroker.core.security import sasl_clients
from pykbroker.core.security.sasl_clients import PlainClient, SaslClient, ScramClient
from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import PykbrokerProcess
from wire.api_keys import SASL_AUTHENTICATE, SASL_HANDSHAKE

USER, PASSWORD = "alice", "alice-secret"
SETTINGS = {
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    "sasl.jaas.config": f'org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}="{PASSWORD}";',
    "pykbroker.create.users": f'{USER}="{PASSWORD}"',
}
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
ANNOUNCED_BYTES = 100 << 20
TIMEOUT_S = 60.0
STALLED_FOR_S = 15.0

# Cache the client's key derivation, which takes milliseconds, so that only the broker is measured.
sasl_clients.salted_password = lru_cache(sasl_clients.salted_password)


def sasl_client(mechanism: str) -> SaslClient:
    if mechanism == "PLAIN":
        return PlainClient(USER, PASSWORD)
    return ScramClient(mechanism, USER, PASSWORD, os.urandom(12).hex())


def authenticate(address: str, mechanism: str, on_response: Callable[[], None] = lambda: None) -> None:
    """Authenticate on a new connection, calling `on_response` after each response."""
    with closing(rawwire.connect(address, TIMEOUT_S)) as sock:
        sock.sendall(rawwire.request(SASL_HANDSHAKE, 1, 1, rawwire.string(mechanism)))
        rawwire.read_frame(sock)
        on_response()
        client = sasl_client(mechanism)
        message: bytes | None = client.initial_response()
        while message is not None:
            sock.sendall(rawwire.request(SASL_AUTHENTICATE, 1, 1, struct.pack(">i", len(message)) + message))
            response = rawwire.read_frame(sock)
            on_response()
            code, length = struct.unpack_from(">hh", response, 4)
            assert code == 0, response[8 : 8 + length]
            # Skip the null error message and the length prefix; drop the session lifetime.
            message = client.evaluate_challenge(response[12:-8])


class LoopMeter:
    """Records the event loop's CPU microseconds between samples."""

    def __init__(self, broker: PykbrokerProcess) -> None:
        self._pid = broker.pid
        self.spent_us: list[float] = []
        self._before_s = loop_cpu_s(self._pid)

    def sample(self) -> None:
        time.sleep(0.0005)  # Let the loop go idle, so that the kernel updates its CPU time.
        now_s = loop_cpu_s(self._pid)
        self.spent_us.append((now_s - self._before_s) * 1e6)
        self._before_s = now_s

    def __str__(self) -> str:
        return f"{median(self.spent_us):,.0f} | {max(self.spent_us):,.0f}"


def measure_authentication(broker: PykbrokerProcess, share: float) -> None:
    address = broker.listeners["SASL_PLAINTEXT"]
    print("| mechanism | authentications/s | broker CPU us each | loop us per message: median | max |")
    print("|---|---|---|---|---|")
    with closing(rawwire.connect(broker.bootstrap, TIMEOUT_S)) as sock:
        meter = LoopMeter(broker)
        for _ in range(int(400 * share)):
            sock.sendall(rawwire.request(rawwire.API_VERSIONS, 0, 1, b""))
            rawwire.read_frame(sock)
            meter.sample()
    print(f"| (ApiVersions) | | | {meter} |", flush=True)
    for mechanism in MECHANISMS:
        for _ in range(20):
            authenticate(address, mechanism)  # Warm up.
        meter = LoopMeter(broker)
        for _ in range(int(200 * share)):
            authenticate(address, mechanism, meter.sample)
        count = int(500 * share)

        def authenticate_repeatedly(mechanism: str = mechanism, count: int = count) -> None:
            for _ in range(count):
                authenticate(address, mechanism)

        threads = [threading.Thread(target=authenticate_repeatedly) for _ in range(4)]
        cpu, begin = CpuMeter(broker.pid), time.monotonic()
        for each in threads:
            each.start()
        for each in threads:
            each.join()
        rate = 4 * count / (time.monotonic() - begin)
        print(f"| {mechanism} | {rate:,.0f} | {cpu.us_per(4 * count):,.0f} | {meter} |", flush=True)


def measure_announced(broker: PykbrokerProcess, share: float) -> None:
    count = int(1000 * share)
    address = broker.bootstrap
    connections = [rawwire.connect(address, TIMEOUT_S) for _ in range(count)]
    rawwire.api_versions(address)
    before_mb = resident_mb(broker.pid)
    for sock in connections:
        sock.sendall(struct.pack(">i", ANNOUNCED_BYTES) + b"\0")
    rawwire.api_versions(address)  # Handled after the announcements.
    time.sleep(0.5)
    cost = (resident_mb(broker.pid) - before_mb) * 1e6 / (1 << 20)
    print(f"{count:,} connections that announce 100 MiB each cost {cost:.1f} MiB")
    for sock in connections:
        sock.close()


def client_hello() -> bytes:
    outgoing = ssl.MemoryBIO()
    client = ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost")
    with suppress(ssl.SSLWantReadError):
        client.do_handshake()
    return outgoing.read()


def measure_handshakes(broker: PykbrokerProcess, share: float) -> None:
    count, address, hello = int(10_000 * share), broker.listeners["SSL"], client_hello()
    context = ssl.create_default_context(cafile=broker.ca_file)
    latencies_s: list[float] = []
    failures: list[OSError] = []
    done = threading.Event()

    def connect_repeatedly() -> None:
        while not done.wait(0.05):
            begin = time.monotonic()
            try:
                with context.wrap_socket(
                    rawwire.connect(address, TIMEOUT_S), server_hostname="localhost"
                ) as sock:
                    sock.sendall(rawwire.request(rawwire.API_VERSIONS, 0, 1, b""))
                    rawwire.read_frame(sock)  # type: ignore[arg-type]
                latencies_s.append(time.monotonic() - begin)
            except OSError as error:
                failures.append(error)

    before_mb, peak_mb, begin = resident_mb(broker.pid), 0.0, time.monotonic()
    cpu, loop_s = CpuMeter(broker.pid), loop_cpu_s(broker.pid)
    others = threading.Thread(target=connect_repeatedly)
    others.start()
    closed_count = 0
    with selectors.DefaultSelector() as selector:
        for number in range(count):
            sock = socket.create_connection(rawwire.parse_address(address), TIMEOUT_S)
            if number % 2:
                sock.sendall(hello)
            selector.register(sock, selectors.EVENT_READ)
        print(
            f"{count:,} stalled handshakes: all connected after {time.monotonic() - begin:.1f} s",
            flush=True,
        )
        end = time.monotonic() + STALLED_FOR_S
        while time.monotonic() < end:
            peak_mb = max(peak_mb, resident_mb(broker.pid))
            for key, _ in selector.select(1.0):
                sock = key.fileobj  # type: ignore[assignment]
                try:
                    is_closed = not sock.recv(1 << 16)
                except OSError:
                    is_closed = True
                if is_closed:
                    closed_count += 1
                    selector.unregister(sock)
                    sock.close()
        done.set()
        others.join()
        for key in list(selector.get_map().values()):
            key.fileobj.close()  # type: ignore[union-attr]
    print(f"closed: {closed_count}; memory: {peak_mb - before_mb:.0f} MB")
    print(
        f"broker CPU time: {cpu.us_per(1) / 1e6:.1f} s, event loop: {loop_cpu_s(broker.pid) - loop_s:.1f} s"
    )
    print(
        f"other clients: {len(latencies_s)} connected, {len(failures)} failed; latency: "
        f"median {median(latencies_s) * 1e3:.0f} ms, maximum {max(latencies_s) * 1e3:.0f} ms"
    )


MEASURES = {
    "sasl": measure_authentication,
    "announced": measure_announced,
    "handshakes": measure_handshakes,
}


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", default=",".join(MEASURES), help=f"any of {','.join(MEASURES)}")
    parser.add_argument("--share", type=float, default=1.0, help="scale the counts by this (default 1.0)")
    arguments = parser.parse_args()
    chosen = arguments.only.split(",")
    if unknown := set(chosen) - set(MEASURES):
        parser.error(f"--only accepts {', '.join(MEASURES)}, not {', '.join(sorted(unknown))}")
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    for name in chosen:
        with PykbrokerProcess(settings=SETTINGS, protocols=("SASL_PLAINTEXT", "SSL")) as broker:
            MEASURES[name](broker, arguments.share)
    return 0


if __name__ == "__main__":
    sys.exit(main())
