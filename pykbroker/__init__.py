"""A Kafka-compatible broker, the commands around it, and brokers for tests.

docs/architecture.md lists the packages, each of which imports only lower ones. To follow a request, begin with
api/dispatch.py. To follow a broker's startup, begin with assembly/broker.py. `pykbroker.testing` is the API for tests.
"""
