"""Plans and executes reassignments. It uses only Kafka's admin requests, and therefore also works on Apache Kafka.

`snapshot` reads the cluster. `plans` selects partitions and brokers for `replica_placement` and its `balancer`.
`apache_kafka` has the checks that only Kafka needs. The `mover` executes a plan, and uses the remaining modules.
"""
