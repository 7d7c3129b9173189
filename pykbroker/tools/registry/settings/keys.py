"""Decide what happens to a property that the registry does not use: a notice, or a startup error.

The names are those of Confluent's `SchemaRegistryConfig` and `RestConfig`. A property that asks for security is rejected,
whether it is listed here or only looks like one, so that a typo cannot leave the registry open.
"""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from pykbroker.base.text.words import closest_name, parse_list
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.tools.registry.settings.properties import Properties


IGNORED = {
    "it configures the JVM, its logging or its metrics": """
        *opts jmx.* log4j* log.dir debug metric.reporters* metrics.* request.logger.name percentile.max.latency.ms
        confluent.* cub.* *ssl.protocol *ssl.keystore.type *ssl.truststore.type *ssl.keymanager.algorithm
        *ssl.trustmanager.algorithm""",
    "it configures clients of a schema registry": """
        url urls endpoint host basic.auth.* bearer.auth.* api.key api.secret user username user.info password
        ssl.ca.location""",
    "it tunes an implementation detail of Confluent's registry": """
        kafkastore.timeout.ms kafkastore.group.id kafkastore.write.max.retries kafkastore.checkpoint.* kafkastore.zk.*
        kafkastore.init.wait.for.reader kafkastore.topic.skip.validation kafkastore.topic.config.* kafkagroup.*
        schema.registry.zk.namespace leader.connect.timeout.ms leader.read.timeout.ms leader.election.* schema.cache.*
        *.search.default.limit *.search.max.limit schema.canonicalize.on.consume enable.store.health.check
        inter.instance.headers.whitelist response.mediatype.* shutdown.graceful.ms idle.timeout.ms request.* thread.pool.*
        compression.enable http2.enabled max.re*.header.size suppress.stack.trace.response sni.host.check.enabled
        reject.options.request size.limit.filter.* dos.filter.* metadata.encoder.*""",
    "the registry rejects all requests from web pages": "access.control.* csrf.prevention.*",
    "every path requires authentication": "authentication.skip.paths",
    "restart the registry to load a new certificate": "*ssl.keystore.reload *ssl.keystore.watch.location",
    "this feature is not supported": """
        schema.providers* associations.enable resource.static.locations dek.registry.* schema.reject.empty.subject""",
}
"""Patterns of harmless properties, by the reason that the notice gives."""

OFF = ("false",)
REJECTED = {
    "resource.extension.class": (
        "io.confluent.dekregistry.DekRegistryResourceExtension",
        "io.confluent.kafka.schemaregistry.rulehandler.RuleSetResourceExtension",
    ),
    "resource.extension.classes": (),
    "init.resource.extension.class": (),
    "rest.servlet.initializor.classes": (),
    "websocket.servlet.initializor.classes": (),
    "kafkastore.update.handlers": (),
    "metadata.encoder.secret": ("REPLACE_ME_WITH_HIGH_ENTROPY_STRING",),
    "response.http.headers.config": (),
    "server.connection.limit": ("0",),
    "connector.connection.limit": ("0",),
    "dos.filter.enabled": OFF,
    "enable.fips": OFF,
    "hsts.header.enable": OFF,
    "network.traffic.rate.limit.enable": OFF,
    "nosniff.prevention.enable": OFF,
    "proxy.protocol.enabled": OFF,
    "sni.check.enabled": OFF,
    "zookeeper.set.acl": OFF,
}
"""Unsupported properties that may protect the registry, with the values that ask for no protection."""

SECURITY_WORDS = re.compile(
    r"auth|ssl|tls|sasl|secur|keystore|truststore|jaas|jwks|\bacls?\b|listener|\bsni\b|\bbind\b"
)
SECURITY_NAMES = (
    "authentication.method",
    "authentication.roles",
    "kafkastore.security.protocol",
    "listeners",
    "ssl.client.authentication",
)


def check_unused(properties: Properties) -> None:
    """Add a notice for each property that has not been read, or reject it.

    Raises:
        ConfigError: A property must not be ignored.
    """
    ignored: dict[str, list[str]] = {}
    for name in properties.unused():
        ignored.setdefault(reason_to_ignore(properties, name), []).append(properties.origin(name))
    properties.notices += [f"Ignoring {', '.join(names)}: {reason}" for reason, names in ignored.items()]


def reason_to_ignore(properties: Properties, name: str) -> str:
    """Return the reason for the notice.

    Raises:
        ConfigError: The property must not be ignored.
    """
    value = properties.text(name)
    if name in REJECTED:
        if not {each.lower() for each in parse_list(value)} <= {each.lower() for each in REJECTED[name]}:
            raise properties.error(
                name, "this is not supported, and ignoring it could weaken security; remove it"
            )
        return "this feature is not supported"
    if name == "opts" and "-Djavax.net.ssl." in value:
        raise properties.error(
            name, "javax.net.ssl.* is not supported; use the ssl.* and kafkastore.ssl.* properties"
        )
    is_confluent_security = (
        name.startswith("confluent.") and SECURITY_WORDS.search(name) and "license" not in name
    )
    for reason, patterns in IGNORED.items():
        if any(fnmatchcase(name, pattern) for pattern in patterns.split()) and not is_confluent_security:
            return reason
    similar = closest_name(name.lower(), SECURITY_NAMES, 0.85)
    if value and (similar or SECURITY_WORDS.search(name.lower())):
        fix = f"did you mean {similar}?" if similar else "remove it"
        raise ConfigError(
            properties.origin(name), "[hidden]", f"this security setting is not supported; {fix}"
        )
    return "it is not a known setting"
