"""Kafka's error codes, and the exceptions of this package."""

from __future__ import annotations

from enum import IntEnum


class WireError(Exception):
    """A message cannot be parsed or built.

    Attributes:
        path: The field, such as "FetchRequest v12: topics.partitions.fetch_offset", or "".
        position: The byte at or shortly after which parsing failed, if known.
    """

    def __init__(self, message: str, path: str = "", position: int | None = None) -> None:
        where = f"{path}: " if path else ""
        at = f" (at byte {position})" if position is not None else ""
        super().__init__(f"{where}{message}{at}")
        self.message = message
        self.path = path
        self.position = position


class FrameError(WireError):
    """A length prefix is negative or above the limit, so the connection is unusable. `first` holds its four bytes."""

    def __init__(self, message: str, first: bytes = b"") -> None:
        super().__init__(message)
        self.first = first


class ErrorCode(IntEnum):
    """The error codes of Kafka 4.4.0, which include all older ones. Kafka counterpart: Errors.

    `meaning` is the default `error_message`.
    """

    retriable: bool
    meaning: str

    def __new__(cls, code: int, retriable: bool = False, meaning: str = "") -> ErrorCode:
        self = int.__new__(cls, code)
        self._value_ = code
        self.retriable = retriable
        self.meaning = meaning
        return self

    @classmethod
    def _missing_(cls, value: object) -> ErrorCode:
        """Map an unknown code to UNKNOWN_SERVER_ERROR, as Kafka's Errors.forCode does."""
        return cls.UNKNOWN_SERVER_ERROR

    UNKNOWN_SERVER_ERROR = -1, False, "the broker failed unexpectedly; see its log"
    NONE = 0, False, "success"
    OFFSET_OUT_OF_RANGE = 1, False, "the offset is below the log start or above the log end"
    CORRUPT_MESSAGE = 2, True, "a record batch has a bad checksum, size or layout"
    UNKNOWN_TOPIC_OR_PARTITION = 3, True, "the topic or partition is unknown to this broker"
    INVALID_FETCH_SIZE = 4, False, "the fetch size is not a positive number"
    LEADER_NOT_AVAILABLE = 5, True, "the partition currently has no leader"
    NOT_LEADER_OR_FOLLOWER = 6, True, "this broker is not the leader, or not a replica, of the partition"
    REQUEST_TIMED_OUT = 7, True, "the request timed out"
    BROKER_NOT_AVAILABLE = 8, False, "the broker is not available"
    REPLICA_NOT_AVAILABLE = 9, True, "the requested replica is not on this broker"
    MESSAGE_TOO_LARGE = 10, False, "a record batch is larger than max.message.bytes"
    STALE_CONTROLLER_EPOCH = 11, False, "the request comes from a controller that has been replaced"
    OFFSET_METADATA_TOO_LARGE = (
        12,
        False,
        "the metadata string of a committed offset is longer than offset.metadata.max.bytes",
    )
    NETWORK_EXCEPTION = 13, True, "the connection closed before the response arrived"
    COORDINATOR_LOAD_IN_PROGRESS = 14, True, "the coordinator is still loading its state; retry"
    COORDINATOR_NOT_AVAILABLE = 15, True, "the coordinator is not available; retry"
    NOT_COORDINATOR = 16, True, "this broker is not the coordinator of the group or transactional ID"
    INVALID_TOPIC_EXCEPTION = 17, False, "the topic name is not allowed, or the topic is internal"
    RECORD_LIST_TOO_LARGE = 18, False, "the batches of one partition exceed segment.bytes"
    NOT_ENOUGH_REPLICAS = 19, True, "fewer replicas are in sync than min.insync.replicas; nothing was written"
    NOT_ENOUGH_REPLICAS_AFTER_APPEND = (
        20,
        True,
        "the records were written, but the ISR then fell below min.insync.replicas",
    )
    INVALID_REQUIRED_ACKS = 21, False, "acks must be -1, 0 or 1"
    ILLEGAL_GENERATION = 22, False, "the member's generation is not the group's current generation"
    INCONSISTENT_GROUP_PROTOCOL = (
        23,
        False,
        "the member shares no protocol type or assignor with the rest of the group",
    )
    INVALID_GROUP_ID = 24, False, "the group ID is empty or invalid"
    UNKNOWN_MEMBER_ID = 25, False, "the member ID is not in the group's current generation"
    INVALID_SESSION_TIMEOUT = (
        26,
        False,
        "the session timeout is not between group.min.session.timeout.ms and group.max.session.timeout.ms",
    )
    REBALANCE_IN_PROGRESS = 27, False, "the group is rebalancing; rejoin it"
    INVALID_COMMIT_OFFSET_SIZE = (
        28,
        False,
        "the committed offsets do not fit into one batch of the offsets topic",
    )
    TOPIC_AUTHORIZATION_FAILED = 29, False, "not authorized to access this topic"
    GROUP_AUTHORIZATION_FAILED = 30, False, "not authorized to access this group"
    CLUSTER_AUTHORIZATION_FAILED = 31, False, "not authorized to perform this cluster operation"
    INVALID_TIMESTAMP = 32, False, "a record's timestamp is outside the range that the topic allows"
    UNSUPPORTED_SASL_MECHANISM = 33, False, "this SASL mechanism is not enabled on the broker"
    ILLEGAL_SASL_STATE = 34, False, "the request is not valid in the current state of the SASL exchange"
    UNSUPPORTED_VERSION = 35, False, "the broker does not support this version of the request"
    TOPIC_ALREADY_EXISTS = 36, False, "the topic already exists"
    INVALID_PARTITIONS = 37, False, "the number of partitions is invalid"
    INVALID_REPLICATION_FACTOR = 38, False, "the replication factor is below 1 or above the number of brokers"
    INVALID_REPLICA_ASSIGNMENT = (
        39,
        False,
        "the replica assignment names unknown brokers, or is uneven or incomplete",
    )
    INVALID_CONFIG = 40, False, "a configuration name or value is invalid"
    NOT_CONTROLLER = 41, True, "this broker is not the controller"
    INVALID_REQUEST = 42, False, "the request is malformed or inconsistent"
    UNSUPPORTED_FOR_MESSAGE_FORMAT = 43, False, "the log's record format does not support this request"
    POLICY_VIOLATION = 44, False, "the request violates a cluster policy"
    OUT_OF_ORDER_SEQUENCE_NUMBER = 45, False, "the producer's sequence number does not follow its last one"
    DUPLICATE_SEQUENCE_NUMBER = 46, False, "the producer's sequence number was already used"
    INVALID_PRODUCER_EPOCH = 47, False, "the producer's epoch is older than the current one"
    INVALID_TXN_STATE = 48, False, "the operation is not valid in the transaction's current state"
    INVALID_PRODUCER_ID_MAPPING = 49, False, "the producer ID does not belong to this transactional ID"
    INVALID_TRANSACTION_TIMEOUT = 50, False, "the transaction timeout is above transaction.max.timeout.ms"
    CONCURRENT_TRANSACTIONS = 51, True, "the producer's previous transaction is still being completed; retry"
    TRANSACTION_COORDINATOR_FENCED = (
        52,
        False,
        "the markers come from a transaction coordinator that has been replaced",
    )
    TRANSACTIONAL_ID_AUTHORIZATION_FAILED = 53, False, "not authorized to access this transactional ID"
    SECURITY_DISABLED = 54, False, "the broker has no authorizer configured"
    OPERATION_NOT_ATTEMPTED = (
        55,
        False,
        "the operation was not attempted because another part of the request failed",
    )
    KAFKA_STORAGE_ERROR = 56, True, "a disk error occurred while reading or writing the log"
    LOG_DIR_NOT_FOUND = 57, False, "the broker has no such log directory"
    SASL_AUTHENTICATION_FAILED = 58, False, "SASL authentication failed: the credentials were rejected"
    UNKNOWN_PRODUCER_ID = 59, False, "the partition has no state for this producer ID"
    REASSIGNMENT_IN_PROGRESS = 60, False, "the partition is already being reassigned"
    DELEGATION_TOKEN_AUTH_DISABLED = 61, False, "delegation tokens are disabled on the broker"
    DELEGATION_TOKEN_NOT_FOUND = 62, False, "there is no such delegation token"
    DELEGATION_TOKEN_OWNER_MISMATCH = 63, False, "the principal is neither owner nor renewer of the token"
    DELEGATION_TOKEN_REQUEST_NOT_ALLOWED = (
        64,
        False,
        "delegation tokens cannot be managed over this kind of connection",
    )
    DELEGATION_TOKEN_AUTHORIZATION_FAILED = 65, False, "not authorized to access this delegation token"
    DELEGATION_TOKEN_EXPIRED = 66, False, "the delegation token has expired"
    INVALID_PRINCIPAL_TYPE = 67, False, "the principal type is not supported"
    NON_EMPTY_GROUP = 68, False, "the group still has members"
    GROUP_ID_NOT_FOUND = 69, False, "there is no such group"
    FETCH_SESSION_ID_NOT_FOUND = 70, True, "the fetch session is unknown or was evicted; start a new one"
    INVALID_FETCH_SESSION_EPOCH = (
        71,
        True,
        "the fetch session epoch is not the expected one; start a new session",
    )
    LISTENER_NOT_FOUND = 72, True, "the leader has no endpoint for the listener that the client used"
    TOPIC_DELETION_DISABLED = 73, False, "delete.topic.enable is false"
    FENCED_LEADER_EPOCH = 74, True, "the client's leader epoch is older than the partition's"
    UNKNOWN_LEADER_EPOCH = 75, True, "the client's leader epoch is newer than the broker's"
    UNSUPPORTED_COMPRESSION_TYPE = (
        76,
        False,
        "this version of the request does not support the compression codec",
    )
    STALE_BROKER_EPOCH = 77, False, "the broker epoch is stale: the broker has registered again"
    OFFSET_NOT_AVAILABLE = 78, True, "the new leader's high watermark has not caught up yet; retry"
    MEMBER_ID_REQUIRED = 79, False, "rejoin with the member ID from this response"
    PREFERRED_LEADER_NOT_AVAILABLE = 80, True, "the preferred replica is offline or not in sync"
    GROUP_MAX_SIZE_REACHED = 81, False, "the group has reached group.max.size members"
    FENCED_INSTANCE_ID = 82, False, "another member took over this group.instance.id"
    ELIGIBLE_LEADERS_NOT_AVAILABLE = 83, True, "no replica is eligible to become leader"
    ELECTION_NOT_NEEDED = 84, True, "the partition does not need a leader election"
    NO_REASSIGNMENT_IN_PROGRESS = 85, False, "the partition is not being reassigned"
    GROUP_SUBSCRIBED_TO_TOPIC = 86, False, "the group is still subscribed to the topic"
    INVALID_RECORD = 87, False, "a record or batch failed validation"
    UNSTABLE_OFFSET_COMMIT = 88, True, "an open transaction has pending offset commits; retry"
    THROTTLING_QUOTA_EXCEEDED = 89, True, "the quota is exceeded; retry after the throttle time"
    PRODUCER_FENCED = 90, False, "a newer producer with the same transactional ID has fenced this one"
    RESOURCE_NOT_FOUND = 91, False, "the requested resource does not exist"
    DUPLICATE_RESOURCE = 92, False, "the request names the same resource twice"
    UNACCEPTABLE_CREDENTIAL = 93, False, "the credential is too weak or incomplete"
    INCONSISTENT_VOTER_SET = (
        94,
        False,
        "the receiver is not a voter of the quorum, or has a different voter set",
    )
    INVALID_UPDATE_VERSION = 95, False, "the new version is not one above the current one"
    FEATURE_UPDATE_FAILED = 96, False, "the finalized features could not be changed"
    PRINCIPAL_DESERIALIZATION_FAILURE = 97, False, "the forwarded principal could not be read"
    SNAPSHOT_NOT_FOUND = 98, False, "there is no snapshot with this ID"
    POSITION_OUT_OF_RANGE = 99, False, "the position is negative or past the end of the snapshot"
    UNKNOWN_TOPIC_ID = 100, True, "the topic ID is unknown to this broker"
    DUPLICATE_BROKER_REGISTRATION = 101, False, "another live broker has this broker ID"
    BROKER_ID_NOT_REGISTERED = 102, False, "the broker ID is not registered"
    INCONSISTENT_TOPIC_ID = 103, True, "the topic ID does not match the one in the log"
    INCONSISTENT_CLUSTER_ID = 104, False, "the cluster ID does not match this cluster's"
    TRANSACTIONAL_ID_NOT_FOUND = 105, False, "there is no such transactional ID"
    FETCH_SESSION_TOPIC_ID_ERROR = 106, True, "the session mixed topic names and topic IDs; start a new one"
    INELIGIBLE_REPLICA = 107, False, "the replica is shutting down or fenced, and cannot join the ISR"
    NEW_LEADER_ELECTED = 108, False, "the change moved the leadership to another broker"
    OFFSET_MOVED_TO_TIERED_STORAGE = 109, False, "the offset is only in tiered storage"
    FENCED_MEMBER_EPOCH = 110, False, "the member epoch is fenced; rejoin the group"
    UNRELEASED_INSTANCE_ID = 111, False, "another member still uses this group.instance.id"
    UNSUPPORTED_ASSIGNOR = 112, False, "the server-side assignor is not supported"
    STALE_MEMBER_EPOCH = 113, False, "the member epoch is stale; retry after the next heartbeat"
    MISMATCHED_ENDPOINT_TYPE = (
        114,
        False,
        "the request reached a broker but is for a controller, or the reverse",
    )
    UNSUPPORTED_ENDPOINT_TYPE = 115, False, "the endpoint type is not supported"
    UNKNOWN_CONTROLLER_ID = 116, False, "the controller ID is unknown"
    UNKNOWN_SUBSCRIPTION_ID = 117, False, "the telemetry subscription has changed; fetch it again"
    TELEMETRY_TOO_LARGE = 118, False, "the pushed metrics exceed the broker's size limit"
    INVALID_REGISTRATION = 119, False, "the controller cannot accept this broker's registration"
    TRANSACTION_ABORTABLE = 120, False, "the transaction failed; abort it and begin another"
    INVALID_RECORD_STATE = 121, False, "the acknowledged record is not acquired by this member"
    SHARE_SESSION_NOT_FOUND = 122, True, "the share session is unknown or was evicted; start a new one"
    INVALID_SHARE_SESSION_EPOCH = 123, True, "the share session epoch is not the expected one"
    FENCED_STATE_EPOCH = 124, False, "the share coordinator holds a newer state epoch"
    INVALID_VOTER_KEY = 125, False, "the voter key does not match the receiver's"
    DUPLICATE_VOTER = 126, False, "the voter is already in the voter set"
    VOTER_NOT_FOUND = 127, False, "the voter is not in the voter set"
    INVALID_REGULAR_EXPRESSION = 128, False, "the regular expression of the subscription is not valid"
    REBOOTSTRAP_REQUIRED = 129, False, "the client must reconnect to its bootstrap servers"
    STREAMS_INVALID_TOPOLOGY = 130, False, "the streams topology is invalid"
    STREAMS_INVALID_TOPOLOGY_EPOCH = 131, False, "the epoch of the streams topology is not valid"
    STREAMS_TOPOLOGY_FENCED = 132, False, "the epoch of the streams topology is older than the group's"
    SHARE_SESSION_LIMIT_REACHED = 133, True, "the broker has reached its limit of share sessions"
    GROUP_DELETION_FAILED = (
        134,
        False,
        "the group was not deleted because its associated state could not be deleted",
    )
    STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED = (
        135,
        False,
        "the description of the streams topology was not stored",
    )
    CONTROLLER_ID_NOT_REGISTERED = 136, False, "the controller ID is not registered"
