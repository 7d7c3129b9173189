"""Tracks the client instances that push metrics, and validates their requests (KIP-714).

A client requests its subscription and then pushes at the interval that it was given. It requests the subscription again
when the broker no longer knows its ID. Requests that come too early are throttled.

Kafka counterpart: ClientMetricsManager.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping

from pykbroker.core.telemetry.pushed import PushedMetrics
from pykbroker.core.telemetry.subscriptions import ClientSubscription, Subscription, parse_subscriptions
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.records.batch import Codec

MAX_CLIENTS = 16_384
MIN_EXPIRY_MS = 60_000  # A client expires after this time or three push intervals, whichever is longer.
NEVER = -(1 << 62)
CODECS = (Codec.ZSTD, Codec.LZ4, Codec.GZIP, Codec.SNAPPY)  # In order of preference.
RESUBSCRIBE_ERRORS = (ErrorCode.UNKNOWN_SUBSCRIPTION_ID, ErrorCode.UNSUPPORTED_COMPRESSION_TYPE)


class TelemetryClient:
    """One client instance. Kafka counterpart: ClientMetricsInstance.

    Attributes:
        attributes: The client's properties, which subscriptions match against.
        subscription: The metrics that it should push.
        version: The version of the broker's subscriptions from which `subscription` was computed.
    """

    __slots__ = (
        "_is_terminating",
        "_last_error",
        "_pushed_ms",
        "_subscribed_ms",
        "attributes",
        "id",
        "last_seen_ms",
        "subscription",
        "version",
    )

    def __init__(
        self,
        instance_id: bytes,
        attributes: Mapping[str, str],
        subscription: ClientSubscription,
        version: int,
    ) -> None:
        self.id = instance_id
        self.attributes = attributes
        self.subscription = subscription
        self.version = version
        self.last_seen_ms = self._subscribed_ms = self._pushed_ms = NEVER
        self._is_terminating = False
        self._last_error = ErrorCode.NONE

    @property
    def subscription_id(self) -> int:
        return self.subscription.id_for(self.id)

    @property
    def expiry_ms(self) -> int:
        return max(MIN_EXPIRY_MS, 3 * self.subscription.interval_ms)

    def _is_due(self, now_ms: int) -> bool:
        return now_ms - max(self._subscribed_ms, self._pushed_ms) >= self.subscription.interval_ms

    def record_subscription_request(self, now_ms: int) -> None:
        """Record a GetTelemetrySubscriptions request. Raise ApiError with THROTTLING_QUOTA_EXCEEDED if it is too early."""
        if self._is_due(now_ms):
            self._subscribed_ms = now_ms
        elif self._last_error not in RESUBSCRIBE_ERRORS:
            raise throttled_error()
        self._last_error = ErrorCode.NONE

    def record_push(self, now_ms: int, subscription_id: int, codec: int, is_last: bool) -> None:
        """Validate and record a PushTelemetry request.

        Raises:
            ApiError: INVALID_REQUEST, THROTTLING_QUOTA_EXCEEDED, UNKNOWN_SUBSCRIPTION_ID or
                UNSUPPORTED_COMPRESSION_TYPE.
        """
        try:
            if self._is_terminating:
                raise ApiError(ErrorCode.INVALID_REQUEST, "the client has already sent its terminating push")
            if self._subscribed_ms > self._pushed_ms or self._is_due(now_ms):
                self._pushed_ms = now_ms
            elif not is_last:
                raise throttled_error()
            if subscription_id != self.subscription_id:
                raise ApiError(
                    ErrorCode.UNKNOWN_SUBSCRIPTION_ID,
                    f"unknown subscription ID {subscription_id}; request the subscription again",
                )
            if codec not in (Codec.NONE, *CODECS):
                raise ApiError(
                    ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"unsupported compression type {codec}"
                )
            self._last_error = ErrorCode.NONE
        except ApiError as error:
            self._last_error = error.code
            raise
        finally:
            self._is_terminating = is_last


def throttled_error() -> ApiError:
    return ApiError(
        ErrorCode.THROTTLING_QUOTA_EXCEEDED, "the request arrived before the push interval had elapsed"
    )


class ClientTelemetry:
    """The telemetry state of one broker. `max_bytes` is telemetry.max.bytes, before and after decompression."""

    def __init__(self, max_bytes: int) -> None:
        self.max_bytes = max_bytes
        self.pushed = PushedMetrics()
        self.subscriptions: list[Subscription] = []
        self.version = 0
        self._clients: OrderedDict[bytes, TelemetryClient] = OrderedDict()

    def update_subscriptions(self, configs: Mapping[str, Mapping[str, str]]) -> None:
        """Reload the subscriptions. Each client is matched again on its next request."""
        self.subscriptions = parse_subscriptions(configs)
        self.version += 1

    def client(self, instance_id: bytes, now_ms: int) -> TelemetryClient | None:
        """Return the client instance, or None if it is unknown, has expired, or predates the current subscriptions."""
        client = self._clients.get(instance_id)
        if client is None or now_ms - client.last_seen_ms > client.expiry_ms:
            return None
        client.last_seen_ms = now_ms
        self._clients.move_to_end(instance_id)
        return client if client.version == self.version else None

    def add(self, client: TelemetryClient, now_ms: int) -> None:
        client.last_seen_ms = now_ms
        self._clients[client.id] = client
        self._clients.move_to_end(client.id)
        if len(self._clients) > MAX_CLIENTS:
            self._clients.popitem(last=False)
