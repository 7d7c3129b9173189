"""Errors as Kafka's scripts print them, with the class name of the Java exception."""

from __future__ import annotations

from pykbroker.tools.client.errors import error_of
from wire.errors import ErrorCode

PACKAGE = "org.apache.kafka.common"
# The classes whose names do not follow from the error's name.
IRREGULAR_CLASSES = {
    ErrorCode.UNKNOWN_SERVER_ERROR: "errors.UnknownServerException",
    ErrorCode.CORRUPT_MESSAGE: "errors.CorruptRecordException",
    ErrorCode.REQUEST_TIMED_OUT: "errors.TimeoutException",
    ErrorCode.MESSAGE_TOO_LARGE: "errors.RecordTooLargeException",
    ErrorCode.STALE_CONTROLLER_EPOCH: "errors.ControllerMovedException",
    ErrorCode.OFFSET_METADATA_TOO_LARGE: "errors.OffsetMetadataTooLarge",
    ErrorCode.NETWORK_EXCEPTION: "errors.NetworkException",
    ErrorCode.INVALID_TOPIC_EXCEPTION: "errors.InvalidTopicException",
    ErrorCode.RECORD_LIST_TOO_LARGE: "errors.RecordBatchTooLargeException",
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: "errors.TopicAuthorizationException",
    ErrorCode.GROUP_AUTHORIZATION_FAILED: "errors.GroupAuthorizationException",
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "errors.ClusterAuthorizationException",
    ErrorCode.TOPIC_ALREADY_EXISTS: "errors.TopicExistsException",
    ErrorCode.INVALID_CONFIG: "errors.InvalidConfigurationException",
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER: "errors.OutOfOrderSequenceException",
    ErrorCode.DUPLICATE_SEQUENCE_NUMBER: "errors.DuplicateSequenceException",
    ErrorCode.INVALID_PRODUCER_ID_MAPPING: "errors.InvalidPidMappingException",
    ErrorCode.INVALID_TRANSACTION_TIMEOUT: "errors.InvalidTxnTimeoutException",
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "errors.TransactionalIdAuthorizationException",
    ErrorCode.KAFKA_STORAGE_ERROR: "errors.KafkaStorageException",
    ErrorCode.SASL_AUTHENTICATION_FAILED: "errors.SaslAuthenticationException",
    ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED: "errors.DelegationTokenDisabledException",
    ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: "errors.UnsupportedByAuthenticationException",
    ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED: "errors.DelegationTokenAuthorizationException",
    ErrorCode.NON_EMPTY_GROUP: "errors.GroupNotEmptyException",
    ErrorCode.INVALID_RECORD: "InvalidRecordException",
    ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE: "errors.PrincipalDeserializationException",
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR: "errors.FetchSessionTopicIdException",
    ErrorCode.INVALID_REGULAR_EXPRESSION: "errors.InvalidRegularExpression",
}


def java_error(code: int, message: str | None = None) -> str:
    """Return the Java exception's name, and the message."""
    return f"{java_exception(code)}: {message or error_of(code).meaning}"


def java_exception(code: int) -> str:
    error = error_of(code)
    regular = f"errors.{error.name.title().replace('_', '')}Exception"
    return f"{PACKAGE}.{IRREGULAR_CLASSES.get(error, regular)}"
