"""The framework of the conformance suite. ../README.md explains how to write a case."""

from pykbroker_conformance.frame.broker_info import Account, BrokerInfo
from pykbroker_conformance.frame.brokers import Topic, eventually
from pykbroker_conformance.frame.cases import (
    Case,
    Check,
    NotObservable,
    NotSupported,
    OtherLine,
    api_name,
    case,
)
from pykbroker_conformance.frame.connection import (
    Closed,
    Connection,
    InvalidResponse,
    NoResponse,
)
from pykbroker_conformance.frame.kafka import EARLIEST, LATEST, Kafka, fetch_request, produce_request
from pykbroker_conformance.frame.messages import all_requests, frame, make, message_of, response_of
from pykbroker_conformance.frame.needs import (
    AUTHORIZER,
    Alone,
    Brokers,
    ClusterChanges,
    Credentials,
    Exclusive,
    Feature,
    Kerberos,
    Listener,
    Need,
    Setting,
    Unset,
)
from pykbroker_conformance.frame.records import Codec, Record, batch, batches_in, now_ms, records_in
from pykbroker_conformance.frame.routing import GROUP, SHARE, TRANSACTION
from pykbroker_conformance.frame.security import AuthenticationFailed

__all__ = [
    "AUTHORIZER", "EARLIEST", "GROUP", "LATEST", "SHARE", "TRANSACTION",
    "Account", "Alone", "AuthenticationFailed", "BrokerInfo", "Brokers", "Case", "Check", "Closed", "ClusterChanges",
    "Codec", "Connection", "Credentials", "Exclusive", "Feature", "InvalidResponse", "Kafka", "Kerberos", "Listener",
    "Need", "NoResponse", "NotObservable", "NotSupported", "OtherLine", "Record",
    "Setting", "Topic", "Unset",
    "all_requests", "api_name", "batch", "batches_in", "case", "eventually", "fetch_request", "frame", "make", "message_of",
    "now_ms", "produce_request", "records_in", "response_of",
]  # fmt: skip
