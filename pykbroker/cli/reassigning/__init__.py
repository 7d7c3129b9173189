"""`pykbroker reassign`, which uses only Kafka's admin requests and therefore also works on Apache Kafka.

`snapshot` reads the cluster. `plans` selects partitions and brokers for `replica_placement` and its `balancer`.
`preview` shows and checks the plan, and `apache_kafka` adds the checks that only Kafka needs.
The `mover` executes it, and uses the remaining modules.
"""
