"""Kafka's rules and state machines, without I/O.

Code belongs here if its result depends only on its arguments and its own state. It imports no network, clock, randomness
or threads, so the caller passes the time in, and a test needs no broker. server/ runs this code and performs its effects.

Begin with coordinator_machine.py, the interface of the coordinators' state machines, or with cluster/image.py, the
metadata that most rules read.

    cluster/         the metadata image, and the formats of the znodes
    controller/      leader elections, replica assignment and reassignment
    replication/     the ISR and the high watermark
    groups/          the group coordinator
    transactions/    the transaction coordinator
    share_state/     the share coordinator
    sharing/         the in-flight records of share groups
    security/        ACLs, SCRAM, tokens and quotas
    telemetry/       the metrics that clients push
"""
