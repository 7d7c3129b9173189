"""Keeps the former import path of `BrokerDownError` working."""

from pykbroker.testing.supervisor import BrokerDownError

IsDown = BrokerDownError
