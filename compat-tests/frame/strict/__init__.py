"""A reader that accepts only the records that Java, librdkafka and kafka-python can all read.

Every Fetch and ShareFetch response passes through it (connection.py). It shares no code with `wire.records`,
which is the broker's reader and tolerates what some producers send. tests/apache/test_strict_reader.py compares
its rules with those clients.
"""
