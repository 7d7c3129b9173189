"""The tap matches responses to requests however the bytes are split, and forwards other data unchanged."""

from __future__ import annotations

from pykbroker.cli.traffic.tap import View
from pykbroker.tools.traffic.conversation import UNKNOWN
from pykbroker.tools.traffic.viewer import Viewer
from tests.support.traffic.sample_messages import ConversationDriver, request, response
from wire.framing import frame
from wire.messages.metadata import MetadataRequest, MetadataResponse, MetadataResponseBroker
from wire.messages.produce import ProduceRequest
from wire.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse

BROKER = MetadataResponseBroker(node_id=1, host="kafka", port=9092)


def test_messages_are_decoded_byte_by_byte() -> None:
    driver = ConversationDriver()
    sent = [request(MetadataRequest, 12, number) for number in (1, 2)]
    for byte in b"".join(sent):
        driver.feed_request(bytes([byte]), 10)
    data = b"".join(response(MetadataResponse, 12, number, brokers=[BROKER]) for number in (1, 2))
    got = b"".join(driver.feed_response(bytes([byte]), 12) for byte in data)
    moved = MetadataResponseBroker(node_id=1, host="tap", port=9093)
    assert got == b"".join(response(MetadataResponse, 12, number, brokers=[moved]) for number in (1, 2))
    assert [(each.key, each.version, each.correlation_id, each.latency_ms) for each in driver.exchanges] == [
        (3, 12, 1, 2),
        (3, 12, 2, 2),
    ]
    assert [each.request.data for each in driver.exchanges] == [data[4:] for data in sent]
    assert not driver.conversation.has_pending_requests


def test_produce_with_acks_0_expects_no_response() -> None:
    for version in (2, 3, 9):
        driver = ConversationDriver()
        for name in (None, "shop", "s" * 200) if version > 2 else (None,):
            driver.feed_request(request(ProduceRequest, version, 1, acks=0, transactional_id=name))
            assert driver.exchanges.pop().response is None
            driver.feed_request(request(ProduceRequest, version, 2, acks=1, transactional_id=name))
            assert driver.conversation.has_pending_requests
            driver.feed_response(frame([b"\0\0\0\2"]))
            assert driver.exchanges.pop().correlation_id == 2


def test_response_may_arrive_before_its_request_is_complete() -> None:
    driver = ConversationDriver()
    sent = request(ProduceRequest, 9, 1, acks=0)
    driver.feed_request(sent[:-1])
    driver.feed_response(frame([b"\0\0\0\1\0"]))
    driver.feed_request(sent[-1:])
    assert [each.correlation_id for each in driver.exchanges] == [1]


def test_raw_sasl_tokens_are_forwarded() -> None:
    """Clients sent such tokens before SaslAuthenticate existed."""
    driver = ConversationDriver()
    driver.feed_request(request(SaslHandshakeRequest, 0, 1, mechanism="PLAIN"))
    driver.feed_response(response(SaslHandshakeResponse, 0, 1, mechanisms=["PLAIN"]))
    driver.feed_request(frame([b"\0alice\0secret"]))
    assert driver.feed_response(frame([])) == frame([])
    driver.feed_request(request(MetadataRequest, 1, 2))
    driver.feed_response(response(MetadataResponse, 1, 2))
    assert [each.key for each in driver.exchanges] == [17, UNKNOWN, 3]


def test_other_protocols_are_forwarded_undecoded() -> None:
    driver = ConversationDriver()
    driver.feed_request(b"GET / HTTP/1.1\r\n\r\n")
    assert driver.feed_response(b"HTTP/1.1 200 OK\r\n") == b"HTTP/1.1 200 OK\r\n"
    assert driver.notices == [
        "client:1: cannot decode the client's data: it is HTTP, not a Kafka request; forwarding it unchanged"
    ]
    driver = ConversationDriver()
    assert driver.feed_response(b"\x15\x03\x01\0\2\2\x28") == b"\x15\x03\x01\0\2\2\x28", (
        "an unsolicited response is forwarded"
    )


def test_response_is_forwarded_after_the_client_sends_garbage() -> None:
    driver = ConversationDriver()
    driver.feed_request(request(MetadataRequest, 12, 1))
    data = response(MetadataResponse, 12, 1, brokers=[BROKER])
    first = driver.feed_response(data[:20])
    driver.feed_request(b"\xff\xff\xff\xff")
    assert first + driver.feed_response(data[20:]) == data


def test_malformed_response_is_forwarded_unchanged() -> None:
    driver = ConversationDriver()
    driver.feed_request(request(MetadataRequest, 12, 1))
    broken = frame([b"\0\0\0\1\0\xff\xff\xff"])
    assert driver.feed_response(broken) == broken
    assert "clients may bypass the tap" in driver.exchanges[0].notes[0]


def test_partial_response_is_flushed_when_the_connection_closes() -> None:
    driver = ConversationDriver()
    driver.feed_request(request(MetadataRequest, 12, 1) + request(MetadataRequest, 12, 2))
    data = response(MetadataResponse, 12, 1, brokers=[BROKER])
    assert driver.feed_response(data[:-1]) == b"", "its addresses must be rewritten first"
    assert driver.conversation.flush_responses() == data[:-1]
    driver.conversation.close()
    assert [each.notes for each in driver.exchanges] == [["the response is truncated"], ["no answer"]]


def test_large_messages_are_not_buffered() -> None:
    driver = ConversationDriver(budget=100)
    large = request(ProduceRequest, 9, 1, acks=1, transactional_id="x" * 1000)
    for at in range(0, len(large), 50):
        driver.feed_request(large[at : at + 50])
    driver.feed_response(frame([b"\0\0\0\1\0"]))
    (exchange,) = driver.exchanges
    assert exchange.request.size == len(large) - 4
    assert not exchange.request.is_complete
    assert len(exchange.request.data) <= 100
    viewer = Viewer(View())
    viewer.on_response(exchange)
    assert viewer.dropped == 1, "a partial message would look like a decoding error"
    assert driver.budget.try_acquire(100), "the whole memory budget must be released"
