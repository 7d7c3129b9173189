"""The kinds of request faults, one method each. Their docstrings are the rows of the table in the API reference."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import wraps
from inspect import signature
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec

from pykbroker.testing.arguments import check_amount
from pykbroker.testing.fault_injection import request_actions
from pykbroker.testing.fault_injection.request_actions import Action
from pykbroker.testing.requests import Filter
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.testing.fault_injection.faults import Fault, Faults

P = ParamSpec("P")


REQUEST_FAULTS: dict[str, Callable[..., Any]] = {}
"""The methods of `RequestSelector` that add a fault, by name."""


def request_fault(
    make: Callable[Concatenate[RequestSelector, P], Action],
) -> Callable[Concatenate[RequestSelector, P], Fault]:
    """Turn a method that returns an action into one that adds a fault with that action."""
    parameters = signature(make)

    @wraps(make)
    def method(self: RequestSelector, *arguments: Any, **keywords: Any) -> Fault:
        __tracebackhide__ = True  # pytest then shows the test's line.
        try:
            action = make(self, *arguments, **keywords)
        except (TypeError, ValueError) as error:
            raise error.with_traceback(None) from None
        given = parameters.bind(self, *arguments, **keywords).arguments
        del given["self"]
        return self.faults.add(make.__name__, given, self, action)

    REQUEST_FAULTS[make.__name__] = method
    return REQUEST_FAULTS[make.__name__]


def parse_error_code(error: str) -> ErrorCode:
    code = ErrorCode.__members__.get(error)
    if code is None or not code:
        raise ValueError(f"{error!r} is not the name of a Kafka error, such as NOT_LEADER_OR_FOLLOWER")
    return code


def same_code(code: ErrorCode, *apis: str) -> dict[str, ErrorCode]:
    return dict.fromkeys(apis, code)


READ_APIS = ("Fetch", "ListOffsets", "OffsetForLeaderEpoch")
GROUP_APIS = (
    "JoinGroup",
    "SyncGroup",
    "Heartbeat",
    "LeaveGroup",
    "OffsetCommit",
    "OffsetFetch",
    "TxnOffsetCommit",
)
TRANSACTION_APIS = ("InitProducerId", "AddPartitionsToTxn", "AddOffsetsToTxn", "EndTxn")

NO_LEADER = same_code(ErrorCode.NOT_LEADER_OR_FOLLOWER, "Produce", *READ_APIS) | {
    "Metadata": ErrorCode.LEADER_NOT_AVAILABLE
}
NO_TOPIC = same_code(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "Metadata", "Produce", *READ_APIS)
TOPIC_UNAUTHORIZED = same_code(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "Metadata", "Produce", *READ_APIS)
GROUP_UNAUTHORIZED = same_code(ErrorCode.GROUP_AUTHORIZATION_FAILED, "FindCoordinator", *GROUP_APIS)
NO_COORDINATOR = same_code(ErrorCode.NOT_COORDINATOR, *GROUP_APIS, *TRANSACTION_APIS) | {
    "FindCoordinator": ErrorCode.COORDINATOR_NOT_AVAILABLE
}
LOADING = same_code(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, *GROUP_APIS, *TRANSACTION_APIS)


class RequestSelector:
    """The requests that `Faults.on` has selected. Each method adds a fault for them and returns the `Fault`."""

    def __init__(
        self,
        faults: Faults,
        request_filter: Filter,
        nth: int,
        times: int | None,
        probability: float,
        seed: int,
    ) -> None:
        self.faults = faults
        self.filter = request_filter
        self.nth = nth
        self.times = times
        self.probability = probability
        self.seed = seed
        # The APIs that this kind of fault applies to, or None for all.
        self.apis: frozenset[str] | None = None

    def _fail_by_api(self, codes: Mapping[str, ErrorCode]) -> Action:
        self.apis = frozenset(codes)
        return request_actions.fail_by_api(codes)

    def _restrict_to(self, *apis: str) -> None:
        self.apis = frozenset(apis)

    @request_fault
    def fail(self, error: str) -> Action:
        """Respond with a Kafka error, given by name, without processing the request."""
        return request_actions.fail(parse_error_code(error))

    @request_fault
    def fail_after(self, error: str) -> Action:
        """Process the request, but respond with an error, such as REQUEST_TIMED_OUT after an append."""
        return request_actions.fail(parse_error_code(error), after=True)

    @request_fault
    def leader_unavailable(self) -> Action:
        """Respond as if the partitions had no leader: NOT_LEADER_OR_FOLLOWER, and LEADER_NOT_AVAILABLE in Metadata."""
        return self._fail_by_api(NO_LEADER)

    @request_fault
    def unknown_topic(self) -> Action:
        """Respond with UNKNOWN_TOPIC_OR_PARTITION, as just after a topic was created or deleted."""
        return self._fail_by_api(NO_TOPIC)

    @request_fault
    def not_enough_replicas(self) -> Action:
        """Reject writes with acks=all with NOT_ENOUGH_REPLICAS, as if the ISR were smaller than min.insync.replicas."""
        self._restrict_to("Produce")
        return request_actions.when(
            lambda request: request.acks == -1, request_actions.fail(ErrorCode.NOT_ENOUGH_REPLICAS)
        )

    @request_fault
    def coordinator_unavailable(self) -> Action:
        """Respond as if the group or transaction coordinator had moved.

        The error is NOT_COORDINATOR, and COORDINATOR_NOT_AVAILABLE in FindCoordinator.
        """
        return self._fail_by_api(NO_COORDINATOR)

    @request_fault
    def coordinator_loading(self) -> Action:
        """Respond with COORDINATOR_LOAD_IN_PROGRESS, as while a coordinator loads its state."""
        return self._fail_by_api(LOADING)

    @request_fault
    def topic_unauthorized(self) -> Action:
        """Respond with TOPIC_AUTHORIZATION_FAILED."""
        return self._fail_by_api(TOPIC_UNAUTHORIZED)

    @request_fault
    def group_unauthorized(self) -> Action:
        """Respond with GROUP_AUTHORIZATION_FAILED."""
        return self._fail_by_api(GROUP_UNAUTHORIZED)

    @request_fault
    def delay(self, seconds: float) -> Action:
        """Process the request after a delay. As in Kafka, later requests on the connection wait for it."""
        return request_actions.delay(check_amount("seconds", seconds))

    @request_fault
    def delay_response(self, seconds: float) -> Action:
        """Process the request immediately, but delay the response."""
        return request_actions.delay(check_amount("seconds", seconds), after=True)

    @request_fault
    def trickle(self, seconds: float) -> Action:
        """Send the response in small pieces, spread over this time."""
        return request_actions.trickle(check_amount("seconds", seconds))

    @request_fault
    def hold(self) -> Action:
        """Hold requests until the fault is removed and then process them, like a broker that hangs for a while."""
        return request_actions.hold

    @request_fault
    def throttle(self, milliseconds: int) -> Action:
        """Set the response's throttle time, as if the client had exceeded a quota."""
        return request_actions.throttle(int(check_amount("milliseconds", milliseconds)))

    @request_fault
    def close_connection(self) -> Action:
        """Close the connection without processing the request."""
        return request_actions.close_connection()

    @request_fault
    def close_connection_after(self) -> Action:
        """Process the request, but close the connection instead of responding."""
        return request_actions.close_connection(after=True)

    @request_fault
    def blackhole(self) -> Action:
        """Drop the request and ignore the connection until the client closes it, so that the client times out."""
        return request_actions.blackhole()

    @request_fault
    def blackhole_after(self) -> Action:
        """Process the request, but send no response, and ignore the connection until the client closes it."""
        return request_actions.blackhole(after=True)

    @request_fault
    def truncate_response(self, size: int) -> Action:
        """Send only the first `size` bytes of the response, and then close the connection."""
        return request_actions.truncate_response(int(check_amount("size", size)))

    @request_fault
    def corrupt(self) -> Action:
        """Change one byte of the fetched records, so that their CRC check fails."""
        self._restrict_to("Fetch")
        return request_actions.corrupt
