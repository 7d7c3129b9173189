"""Support for tests with confluent-kafka's ShareConsumer."""


def count_fetching_members(broker):
    """Return the number of share consumers that have applied an assignment.

    Close a consumer only after that. If librdkafka 2.17 applies an assignment while it closes, `close` never returns.
    """
    return len({each.body.member_id for each in broker.requests.of("ShareFetch") if each.body.topics})
