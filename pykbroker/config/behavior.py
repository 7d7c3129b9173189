"""Every client-visible decision that `pykbroker.emulate` changes, apart from API versions and features.

The class attributes are pykbroker's own behavior. An emulation overrides them with what the real release did when it was
recorded (`releases/*.json`, probed by compat-tests/reference/release_probes.py). Code reads `config.behavior` and never
compares version numbers. A difference that prevents the loss of stored data, hangs or unauthorized access must not be added
here.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence

from wire.errors import ErrorCode


class Behavior:
    """The responses that vary between pykbroker and the releases of Kafka.

    The name in brackets is the row of docs/reference/all-differences.md. api/emulation/single_voter.py covers [no-quorum],
    and the recorded ApiVersions response of each release covers [advertised-features].
    """

    # --- settings

    defaults: Mapping[str, str] = {}
    """Default values that replace those in the tables of settings.

    [single-broker-defaults, transaction-version]
    """
    topic_settings: Container[str] | None = None
    """The topic settings that exist, or None for all that pykbroker knows."""
    false_only_topic_settings: Container[str] = ()
    """The boolean topic settings that cannot be enabled."""
    accepts_repeats_in_broker_lists = True
    """Whether a dynamic broker setting may list an item twice."""
    accepts_per_broker_min_isr = True
    """Whether min.insync.replicas can be set for one broker, and deleted for the cluster. [per-broker-min-isr]"""
    has_group_configs = True
    """Whether the config APIs accept groups as resources. [authorization-as-in-kafka-4]"""
    has_client_metrics_configs = True
    """Whether the config APIs accept client metrics subscriptions as resources."""
    reports_is_default = True
    """Whether DescribeConfigs v0 fills in `is_default`. [describe-configs-is-default]"""
    illegal_topic_config_error: int = ErrorCode.INVALID_TOPIC_EXCEPTION
    """The error for changing the configuration of a topic with an illegal name."""

    # --- topics

    auto_creation_error: int = ErrorCode.NONE
    """The error that Metadata returns for a topic that was just auto-created. [auto-creation-returns-leader]"""
    auto_creation_ms = 250
    """How long Metadata returns that error. librdkafka asks twice in a row, and Kafka is not done by then."""
    assigns_offline_brokers = True
    """Whether new partitions may get replicas on brokers that are down. [replicas-on-stopped-broker]"""
    adds_partitions_during_reassignment = True
    """Whether CreatePartitions works while the topic is being reassigned. [partitions-during-reassignment]"""
    checks_partition_count_first = False
    """Whether CreateTopics reports an invalid partition count before any other error."""
    normalizes_created_configs = True
    """Whether CreateTopics returns the parsed value of a setting instead of the text of the request."""
    reports_id_of_deleted_topic = True
    """Whether DeleteTopics returns the ID of a topic that was deleted by name."""

    # --- records

    caps_min_isr = True
    """Whether a min.insync.replicas above the replication factor counts as that factor, or rejects acks=all."""
    accepts_message_sets = True
    """Whether Produce v0-2 work. Kafka 4 advertises these versions but closes the connection. [old-api-versions]"""
    rejects_old_fetch_of_zstd_topic = True
    """Whether Fetch before v10 fails for a topic with `compression.type=zstd`. [old-fetch-of-zstd-topic]"""

    # --- groups and transactions

    waits_for_coordinator = True
    """Whether the FindCoordinator request that creates the internal topic succeeds. [find-coordinator-waits]"""
    unknown_group_commit_error: int = ErrorCode.GROUP_ID_NOT_FOUND
    """The error of OffsetCommit v9 for a member of a group that does not exist."""
    offset_value_version = 4
    """The version of a committed offset in `__consumer_offsets`. [offset-value-version]"""
    group_operations = -1
    """A mask for the authorized operations that are reported for a group."""
    assigns_in_first_share_heartbeat = True
    """Whether the first heartbeat in a new share group waits for the member's partitions. [share-initial-assignment]"""
    waits_for_dead_letter_topic = True
    """Whether dead letters wait while their topic is missing or not enabled. [share-dead-letter-retries]"""
    lists_idle_transactions = False
    """Whether the duration filter matches IDs that never began a transaction. [list-transactions-duration]"""

    # --- security and quotas

    explains_missing_sasl = True
    """Whether SaslHandshake on a listener without SASL returns a hint as its mechanisms. [handshake-without-sasl]"""
    checks_salted_password_length = True
    """Whether a salted SCRAM password must have the length of its hash. [scram-credential-validation]"""
    accepts_two_scram_mechanisms = True
    """Whether one request may change both SCRAM mechanisms of a user. [two-scram-mechanisms]"""
    altered_entity_order: Sequence[str] = ()
    """The order of an entity's types in the response to AlterClientQuotas. [quota-order]"""
    described_entity_order: Sequence[str] = ()
    """The order of an entity's types in the response to DescribeClientQuotas. [quota-order]"""
    quota_key_orders: Sequence[Sequence[str]] = ()
    """The order of each combination of keys in the response to DescribeClientQuotas. [quota-order]"""

    @property
    def accepts_gssapi_without_handshake(self) -> bool:
        """Whether a connection may begin with a Kerberos token. KIP-896 removed that with the old API versions."""
        return self.accepts_message_sets

    @property
    def accepts_repeated_scram_nonce(self) -> bool:
        """Whether librdkafka before 2.6.1 can use SCRAM. Kafka 4.0 ended that too. [repeated-scram-nonce]"""
        return self.accepts_message_sets


NATIVE = Behavior()
