"""One module per Kafka API, named like the API: the handler of OffsetCommit is in offset_commit.py.

A handler receives a decoded and authorized request with its `Context`, and returns the response. Code that several handlers
share belongs in the package of its subject, such as api/groups/. heartbeat.py is a short example, and CONTRIBUTING.md has
the steps for a new API.
"""
