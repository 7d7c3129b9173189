"""Only the sockets that kafka-python drops are closed without a warning."""

import socket

import pytest
from kafka.net.inet import KafkaNetSocket


def test_dropped_socket_of_kafka_python_is_closed_silently(recwarn):
    KafkaNetSocket().socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    assert recwarn.list == []


def test_other_dropped_socket_is_reported():
    with pytest.warns(ResourceWarning):
        socket.socket()
