"""Authorization checks for client connections.

Kafka counterpart: AuthHelper.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable

from pykbroker.base.program_log import RepetitionCounter, get_logger
from pykbroker.core.security.operations import AclOperation, ResourceType
from pykbroker.server.net.connection import Connection
from pykbroker.server.security.authorizer import Authorizer

logger = get_logger(__name__)

MAX_DECISIONS = 10_000
MAX_NAME_CHARS = 249  # The decision for a longer resource name is not kept.


class ClientAuthorizer:
    """Check a connection's principal and host against the authorizer's ACLs. No method blocks.

    Args:
        remembers: Keep each decision until the ACLs change.
    """

    def __init__(
        self, authorizer: Authorizer, monotonic_ms: Callable[[], int] = lambda: 0, remembers: bool = True
    ) -> None:
        self._authorizer = authorizer
        self._denials = RepetitionCounter(monotonic_ms)
        self._remembers = remembers
        self._decisions: dict[Hashable, int] = {}

    def identify_permissions(self, client: Connection) -> Hashable:
        """Return a value that is equal for two requests only if they have the same permissions."""
        return self._authorizer.acls.version, client.principal, client.peer_host

    def allows(
        self, client: Connection, operation: AclOperation, resource_type: ResourceType, name: str
    ) -> bool:
        """Return whether the client may perform the operation on the resource. Worker threads may call this."""
        key = self._authorizer.acls.version, client.principal, client.peer_host, resource_type, name
        operations = self._decisions.get(key)
        if operations is None:
            operations = self.authorized_operations(client, resource_type, name)
            if len(self._decisions) >= MAX_DECISIONS:
                self._decisions = {}
            if self._remembers and len(name) <= MAX_NAME_CHARS:
                self._decisions[key] = operations
        return operations >> operation & 1 == 1

    def allows_on_any(self, client: Connection, operation: AclOperation, resource_type: ResourceType) -> bool:
        """Return whether the client may perform the operation on at least one resource of this type."""
        return self._authorizer.allows_on_any(client.principal, client.peer_host, operation, resource_type)

    def authorized_operations(self, client: Connection, resource_type: ResourceType, name: str) -> int:
        """Return the bit mask of the operations that the client may perform on the resource."""
        return self._authorizer.allowed_operations(client.principal, client.peer_host, resource_type, name)

    def log_denial(
        self, client: Connection, api: str, operation: AclOperation, resource_type: ResourceType, name: str
    ) -> None:
        """Log which permission the client lacks. Clients retry, so repetitions are logged less and less often."""
        times = self._denials.count((client.principal, operation, resource_type))
        if times:
            logger.warning(
                "Authorization failed: %s from %s may not %s the %s %s (%s%s)",
                client.principal,
                client.peer_host,
                operation.name,
                resource_type.name.lower().replace("_", " "),
                name,
                api,
                f", for the {times}th time" if times > 1 else "",
            )
