"""The Kafka protocol: everything between a request frame and its response frame.

This package decodes, authorizes and handles requests. The state that outlives a request, such as partitions, groups and
cluster metadata, belongs in `pykbroker.server`, and the sockets are in server/net/.

Begin with dispatch.py, which has the steps of every request, and then read a small handler, such as handlers/heartbeat.py.

    dispatch.py           the request pipeline
    served_versions.py    the API table: versions and permissions; protocol_document.py prints it for the manual
    context.py            what a handler knows about its request and its connection
    services.py           the parts of the broker that a handler can use
    error_codes.py        the error codes that each API version may return
    handlers/             one module per API

The code that several handlers share, or that the pipeline runs around them, is grouped by subject:

    producing/, fetching/    the steps of Produce and Fetch
    delayed/                 the purgatory, where such requests wait
    partitions/              results per partition, and the waits for a log's flush or recovery
    metadata/                the cache of Metadata responses, and the clients of an isolated broker
    groups/, sharing/        consumer groups and their offsets, and share groups
    controller/              requests from and to the controller
    security/, quotas/       authentication and authorization, and throttling
    dispatching/             the parts of the pipeline
    emulation/               the APIs of an emulated Kafka release

transactions.py, config_requests.py and client_telemetry.py are the subjects that need only one module.
"""
