"""The controller's view of the partition t-0, for tests that reassign it."""

KEY = "t", 0


def state(cluster):
    return cluster.partition("t", known_by=cluster.controller)


async def reassign(cluster, target):
    """Start a reassignment, or cancel it with None. Return the error, if any."""
    return (await cluster.brokers[cluster.controller].controller.state_machine.reassign({KEY: target}))[KEY]
