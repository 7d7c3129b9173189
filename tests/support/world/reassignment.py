"""The controller's view of the partition t-0, for tests that reassign it."""

KEY = "t", 0


def state(cluster):
    return cluster.partition("t", known_by=cluster.controller)


async def reassign(cluster, target):
    """Start a reassignment, or cancel it with None. Return the error, if any."""
    return (await cluster.brokers[cluster.controller].controller.state_machine.reassign({KEY: target}))[KEY]


async def assert_readable(cluster, *values):
    """Wait for the high watermark first, because that of a new leader lags until its followers have fetched."""

    def has_committed_all():
        leader = cluster.brokers.get(state(cluster).leader)
        return leader is not None and leader.replicas.partition(*KEY).high_watermark >= len(values)

    await cluster.wait_until(has_committed_all)
    assert await cluster.consume("t") == list(values)
