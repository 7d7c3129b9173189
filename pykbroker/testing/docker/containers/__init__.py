"""The container model: what a container of a Kafka, Redpanda, ZooKeeper or Schema Registry image would do.

The compose reader, the Engine API and the container classes each describe a container as a `Service`. This package turns
services into a `StackSpec`, which pykbroker/testing/docker/stack starts.

    service.py   one container, with its files (files.py) and the input that is not applied (report.py)
    images/      the image families, as data
    shell/       the interpreter for a container's scripts
    programs/    the replacements for the programs that those scripts call
    planning/    services -> the stack that spec.py describes

Nothing from a container is executed, and mounted files are only read.
"""
