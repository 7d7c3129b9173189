"""The check that a plain copy, which keeps its timestamps, writes nothing that the target's retention would delete."""

from __future__ import annotations

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.retention import RetentionCheck, WouldExpire
from pykbroker.tools.copying.source_steps import Step


class ExpiryCheck:
    def __init__(self, cluster: Cluster, target: str) -> None:
        self._target = target
        self._retention = RetentionCheck.for_topic(cluster, target)

    def check(self, step: Step) -> None:
        """Raise WouldExpire, which names the remedies."""
        try:
            for (_, partition), chunk in step.pieces:
                self._retention.add(partition, chunk)
        except WouldExpire as error:
            fix = f"run `pykbroker topic alter {self._target} --set {error.setting}=-1` first, or give --allow-expired"
            raise WouldExpire(f"{error}; {fix}", error.setting) from None
