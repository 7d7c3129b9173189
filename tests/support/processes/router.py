"""Test hosts whose packets to each other pass a router with delay and a firewall. This needs root and nftables."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.support.processes import delay_line
from tests.support.processes.hosts import NAME_SERVER, NETWORK, Hosts, ip


class Firewall:
    """A stateful firewall in the namespace of an isolated test. `hook` is "forward", or "input" for loopback."""

    def __init__(self, hook):
        self._hook = hook
        self._generation = 1
        self.block()

    def block(self, *addresses):
        """Drop the packets from and to these addresses. A call without arguments ends that."""
        rules = [f"ip {side} {address} drop" for address in addresses for side in ("saddr", "daddr")]
        rules.append(f"tcp flags & (syn | ack) == syn ct mark set {self._generation}")
        rules.append(f"ip protocol tcp ct mark != {self._generation} drop")
        commands = [
            "add table ip test",
            "flush table ip test",
            f"add chain ip test packets {{ type filter hook {self._hook} priority 0; }}",
            *(f"add rule ip test packets {rule}" for rule in rules),
        ]
        subprocess.run(["nft", "-f", "-"], input="\n".join(commands), text=True, check=True)

    def forget_connections(self):
        """Drop the packets of all existing connections from now on. New connections pass."""
        self._generation += 1
        self.block()


class RoutedHosts(Hosts):
    """Hosts that reach each other through the test's own namespace. The test itself reaches them directly."""

    def __init__(self, folder, round_trip_ms):
        super().__init__(folder)
        settings = {"ip_forward": "1"}
        for device in ("all", "default", "lan"):
            settings[f"conf/{device}/rp_filter"] = "0"
        for name, value in settings.items():
            Path("/proc/sys/net/ipv4", name).write_text(value)
        command = [sys.executable, "-I", delay_line.__file__, str(round_trip_ms / 2000)]
        self._delay_line = subprocess.Popen(command, stdout=subprocess.PIPE)
        assert self._delay_line.stdout.readline(), "cannot create a TUN device"
        ip(
            f"link set {delay_line.DEVICE} txqueuelen 10000 up",
            f"route add {NETWORK}.0/24 dev {delay_line.DEVICE} table 1",
            "rule add iif lan table 1",
        )
        self.firewall = Firewall("forward")

    def __exit__(self, *error):
        self._delay_line.kill()
        self._delay_line.communicate()
        super().__exit__(*error)

    def add(self):
        host = super().add()
        ip(
            f"route add {NAME_SERVER} dev eth0",
            f"route replace {NETWORK}.0/24 via {NAME_SERVER}",
            prefix=host.prefix,
        )
        return host
