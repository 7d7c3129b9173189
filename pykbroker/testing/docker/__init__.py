"""The replacement for Docker: it runs what the containers of Kafka's images would, and executes nothing from them.

Each package imports only those below it:

    forwarding/   passes the other images to a real engine
    engine/       the Docker Engine API, for `pykbroker run --docker`
    compose/      reads compose files, for `pykbroker run --compose`
    stack/        starts the servers of a plan in this process
    containers/   the model of a container, and the plan of the servers to start

testing/run has the command that uses them, and testing/containers.py the classes that replace those of Testcontainers.
"""
