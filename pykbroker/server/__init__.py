"""The services of a running broker: the state that outlives a request, and the tasks and I/O that maintain it.

Code belongs here if it needs a socket, a disk, a clock or a task. Rules that need none belong in core/, the files of a
log in log/, and the handling of requests in api/. assembly/ creates the services and starts them.

Begin with partitions/partition.py, which every write and read passes through. Each package imports only those below it:

    sharing/           the delivery of records to share groups
    coordinators/      the group, transaction and share coordinators
    replication/       followers, ISR changes and controlled shutdown
    security/          SASL mechanisms, ACLs, quotas and delegation tokens
    upkeep/            retention, compaction, the size limit and repair
    registration.py    the broker's registration in the cluster
    znode_recovery/    the recovery of lost cluster metadata from the logs
    partitions/        this broker's replicas and their flushes
    controller/        the controller
    cluster/           the metadata store and the metadata cache
    peers/             requests to other brokers
    net/               listeners and connections
"""
