"""Stand-ins for the programs in Kafka's container images, for setup commands and for `docker exec`.

Nothing from a container is executed. Scripts go to the interpreter in the package `shell`, Kafka's tools go to
pykbroker's replacements, and probes are answered from the state of the running services.
"""

from pykbroker.testing.docker.containers.programs.endpoints import Endpoint, Network
from pykbroker.testing.docker.containers.programs.execution import execute

__all__ = ["Endpoint", "Network", "execute"]
