"""An ensemble of real processes loses no write while its servers are killed in turn.

Ensembles that include Apache ZooKeeper are skipped if Java or the jars are missing.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.zk.process_ensemble import ProcessEnsemble, create
from zk.errors import ConnectionLoss, SessionExpired

WRITES_BETWEEN_KILLS = 20

MIXED = ["3.9.3 3.9.3 ours", "ours 3.8.4 3.8.4", "ours ours 3.9.3", "3.8.4 ours ours"]


class Writer:
    """A client that creates znodes in sequence, and records which were acknowledged."""

    def __init__(self, ensemble: ProcessEnsemble) -> None:
        self._ensemble = ensemble
        self.acknowledged: list[str] = []
        self._tried = 0

    async def write(self, count: int) -> None:
        """Write until `count` more znodes are acknowledged."""
        wanted = len(self.acknowledged) + count
        async with self._ensemble.client() as store:
            while len(self.acknowledged) < wanted:
                path = f"/{self._tried}"
                try:
                    await create(store, path)
                except ConnectionLoss:
                    continue
                except SessionExpired:
                    await store.renew()
                    continue
                self.acknowledged.append(path)
                self._tried += 1


@pytest.mark.slower
@pytest.mark.parametrize("kinds", ["ours ours ours", *MIXED])
async def test_no_acknowledged_write_is_lost_when_each_server_is_killed_in_turn(
    kinds: str, tmp_path: Path
) -> None:
    from pykbroker_conformance.harness.fetched import Unavailable

    ensemble = ProcessEnsemble(tmp_path, kinds.split())
    writer = Writer(ensemble)
    try:
        try:
            for index in range(3):
                ensemble.start(index)
        except Unavailable as error:
            pytest.skip(str(error))
        await writer.write(WRITES_BETWEEN_KILLS)
        for index in range(3):
            ensemble.kill(index)
            await writer.write(WRITES_BETWEEN_KILLS)
            ensemble.start(index)
            await ensemble.contents(index)  # Wait until it serves, so that the next kill leaves a majority.
        contents = [await ensemble.contents(index) for index in range(3)]
        assert contents[0] == contents[1] == contents[2]
        assert set(writer.acknowledged) <= contents[0].keys()
    finally:
        ensemble.close()
