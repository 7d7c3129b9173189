"""Requests that wait for partitions: a Fetch for records, and a Produce for its replicas or its flush.

Begin with delayed_operations.py, which defines what a handler returns in order to wait. purgatory.py completes and expires
these operations. The conditions themselves are in api/fetching/delayed.py and api/producing/acks.py.
"""
