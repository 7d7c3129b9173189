"""`pykbroker run --docker`: the part of the Docker Engine API that Testcontainers, the Docker CLI and Compose use.

A container of a known image becomes the service that `--compose` would start. Nothing from a container is executed.
Only pykbroker.testing.docker.forwarding, which builds on this package, sends requests to a real engine.

    session.py       opens the socket, and gives the command its variables
    server.py        HTTP on that socket, with http_head.py; routes.py and container_routes.py handle the requests
    engine.py        the containers that exist, with networks.py, volumes.py and images.py
    container.py     the states of one container; process.py is one run of its command
    servers.py       starts the brokers and other servers of that run in the stack
    brokers.py       finds the broker of a container for the control port
    unmet.py         what clients asked for and did not get

Each connection and each running container has its own thread. One condition variable, `Engine.changed`, guards what
they share, and is never held while a server starts or stops.
"""
