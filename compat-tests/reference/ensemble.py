"""A local Apache ZooKeeper ensemble."""

from __future__ import annotations

from pathlib import Path

from pykbroker_conformance.harness.process import free_port
from pykbroker_conformance.reference.kafka import ZooKeeperServer, jars, java_command

# In ticks of 500 ms: a failed member is detected after 5, and a joining member has 20 to catch up.
TIMES = {"initLimit": "20", "syncLimit": "5"}


class Member(ZooKeeperServer):
    """An ensemble member. `ports` maps each server ID to its (quorum port, election port)."""

    def __init__(self, work_dir: Path, version: str, number: int, ports: dict[int, tuple[int, int]]) -> None:
        servers = {f"server.{each}": f"127.0.0.1:{peers}:{votes}" for each, (peers, votes) in ports.items()}
        super().__init__(work_dir, version, {**TIMES, **servers})
        (work_dir / "data").mkdir(exist_ok=True)
        (work_dir / "data" / "myid").write_text(f"{number}\n")

    def command(self) -> list[str]:
        *_, properties = super().command()
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        return java_command(jars(self.name), self.options, main, properties)


class ZooKeeperEnsemble:
    def __init__(self, work_dir: Path, version: str = "3.9.3", size: int = 3) -> None:
        ports = {number: (free_port(), free_port()) for number in range(1, size + 1)}
        self.members = [Member(work_dir / str(number), version, number, ports) for number in ports]

    @property
    def bootstrap(self) -> str:
        return ",".join(member.bootstrap for member in self.members)

    def start(self) -> None:
        for member in self.members:  # No member is ready before a quorum runs.
            member.launch()
        for member in self.members:
            member.wait_ready()

    def close(self) -> None:
        for member in self.members:
            member.kill9()
            member.close()
