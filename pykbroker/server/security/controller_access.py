"""The credentials and ACLs that a controller listener checks, read from the voter's own copy of the metadata.

A voter has to authenticate its peers before there is a quorum, so it cannot ask one, and its copy can be empty or outdated.
No change of the metadata may lock the nodes out, because only they could undo it. So the rule is:

    A voter accepts the credentials that it is configured to present itself. It checks all others against the metadata.

Such a credential is revoked by removing it from the configuration, like a PLAIN password or an entry of `super.users`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.config.authorizer import authorizer_settings
from pykbroker.core.cluster import znodes
from pykbroker.core.security import acl_znodes
from pykbroker.core.security.acls import (
    LITERAL,
    PREFIXED,
    WILDCARD_RESOURCE,
    AclCache,
    AclEvaluator,
    ResourcePattern,
)
from pykbroker.core.security.operations import AclOperation, ResourceType
from pykbroker.core.security.scram import HASHES, make_salt, stored_credential
from pykbroker.server.security.enabled_mechanisms import CredentialSources, EnabledMechanisms
from pykbroker.server.security.initial_users import SALT_BYTES, SETTING, parse_users
from pykbroker.server.security.scram import own_user

if TYPE_CHECKING:
    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.core.security.principals import Principal
    from zk.tree import Tree

logger = get_logger(__name__)

CHECK_INTERVAL_S = 2.0
CLUSTER_NAME = "kafka-cluster"
CLUSTER_PATTERNS = (
    ResourcePattern(ResourceType.CLUSTER, CLUSTER_NAME, LITERAL),
    ResourcePattern(ResourceType.CLUSTER, WILDCARD_RESOURCE, LITERAL),
    *(
        ResourcePattern(ResourceType.CLUSTER, CLUSTER_NAME[:length], PREFIXED)
        for length in range(1, len(CLUSTER_NAME) + 1)
    ),
)
"""Every pattern that can match the cluster resource."""


def own_scram_users(listener: EnabledMechanisms) -> set[str]:
    """Return the users that a listener accepts because they are in its own JAAS configuration."""
    return {user for name in listener.names if name in HASHES for user in own_user(listener.settings(name))}


class ControllerAccess:
    """Look up SCRAM credentials and decide CLUSTER_ACTION.

    Attributes:
        tree: Returns the voter's current znodes. It is set before the first connection is accepted.
    """

    tree: Callable[[], Tree]

    def __init__(self, config: BrokerConfig, world: World) -> None:
        self._world = world
        self._authorizer = authorizer_settings(config)
        self._initial_passwords = parse_users(config.text(SETTING) or "")
        self._initial_credentials: dict[str, dict[str, str]] = {}
        self._acls = AclCache()
        self._parsed: dict[ResourcePattern, bytes | None] = {}  # The znode data from which `_acls` was built.
        secret = world.clock.random_bytes(32)
        self.accounts = CredentialSources(self._scram_credentials, lambda: secret, lambda token_id: None)

    def derive_initial_credentials(self) -> None:
        """Derive the SCRAM credentials of pykbroker.create.users. This takes milliseconds per user."""
        for name, password in self._initial_passwords.items():
            salt = make_salt(self._world.clock.random_bytes(SALT_BYTES))
            self._initial_credentials[name] = {
                each: stored_credential(password, each, salt) for each in HASHES
            }

    def _scram_credentials(self, user: str) -> Mapping[str, str]:
        """Return a user's stored credentials, or those of pykbroker.create.users until the brokers have stored them."""
        stored = self._stored_user(user)
        if stored is not None:
            return stored
        # The parent counts all users that were ever created, so a deleted user does not regain access.
        parent = self.tree().nodes.get(znodes.config_path("users"))
        is_bootstrapping = parent is None or parent.cversion < len(self._initial_credentials)
        return self._initial_credentials.get(user, {}) if is_bootstrapping else {}

    def _stored_user(self, user: str) -> Mapping[str, str] | None:
        path = znodes.config_path(f"users/{znodes.sanitize(user)}")
        node = self.tree().nodes.get(path)
        if node is None:
            return None
        try:
            return znodes.parse_config(path, node.data)
        except znodes.MalformedZnode:
            return {}

    async def warn_about_changes(self, user: str) -> None:
        """Warn whenever an operator changes or removes the stored user that has the node's own name, until cancelled."""
        before: Mapping[str, str] = {}
        while True:
            current = self._stored_user(user) or {}
            if any(current.get(each) != before[each] for each in HASHES if each in before):
                logger.warning(
                    "The stored SCRAM user %s was changed or removed, but the controller listener still accepts the password"
                    " in this node's sasl.jaas.config. To revoke it, give all nodes another user"
                    " (`pykbroker manual rotation`)",
                    user,
                )
            before = current
            await trio.sleep(CHECK_INTERVAL_S)

    def allows_cluster_action(self, principal: Principal, host: str) -> bool:
        settings = self._authorizer
        if settings is None:
            return True
        self._refresh_acls()
        decisions = AclEvaluator(self._acls, settings.super_users, settings.is_open)
        operations = decisions.allowed_operations(str(principal), host, ResourceType.CLUSTER, CLUSTER_NAME)
        return bool(operations >> AclOperation.CLUSTER_ACTION & 1)

    def _refresh_acls(self) -> None:
        nodes = self.tree().nodes
        for pattern in CLUSTER_PATTERNS:
            path = acl_znodes.path_of(pattern)
            data = nodes[path].data if path in nodes else None
            if data is not self._parsed.get(pattern):
                self._parsed[pattern] = data
                try:
                    self._acls.put(pattern, acl_znodes.parse_acls(path, data))
                except znodes.MalformedZnode:  # The unreadable ACLs may include a denial.
                    self._acls.put(pattern, acl_znodes.DENY_ALL)
