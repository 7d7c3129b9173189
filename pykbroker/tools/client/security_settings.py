"""The check that a command ignores no security setting silently.

Every such setting is applied, or else reported. One that would restrict TLS stops the command, because connecting without it
would be less secure than the user expects. Any other causes a notice.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pykbroker.config.builtin_classes import SUPPORTED_CLASSES
from pykbroker.config.jaas import OAUTH_MODULE, module_options
from pykbroker.config.tables import BROKER
from pykbroker.errors import ConfigError
from pykbroker.tools.client.setting_names import SECURITY_PREFIXES

JAAS = "sasl.jaas.config"
TLS = """
enable.ssl.certificate.verification ssl.cipher.suites ssl.enabled.protocols ssl.endpoint.identification.algorithm
ssl.key.password ssl.keystore.certificate.chain ssl.keystore.key ssl.keystore.location ssl.keystore.password
ssl.keystore.type ssl.truststore.certificates ssl.truststore.location ssl.truststore.password ssl.truststore.type
"""
SASL = f"sasl.mechanism {JAAS}"
PASSWORD = "sasl.username sasl.password"
MECHANISMS = {
    "GSSAPI": "sasl.kerberos.keytab sasl.kerberos.principal sasl.kerberos.service.name",
    "OAUTHBEARER": """
        https.ca.location https.ca.pem sasl.login.connect.timeout.ms sasl.login.read.timeout.ms
        sasl.login.refresh.window.factor sasl.login.retry.backoff.max.ms sasl.login.retry.backoff.ms
        sasl.oauthbearer.client.credentials.client.id sasl.oauthbearer.client.credentials.client.secret
        sasl.oauthbearer.scope sasl.oauthbearer.token.endpoint.url
    """,
}
"""The settings that TLS, SASL and each mechanism apply. The other mechanisms use a password."""

BUILT_IN_VALUES = {
    **SUPPORTED_CLASSES,
    "sasl.oauthbearer.method": ("oidc", "OIDC"),
    "sasl.oauthbearer.grant.type": ("client_credentials",),
}
"""The values that ask for what commands do anyway."""

OAUTH_OPTIONS = "clientId", "clientSecret", "scope", "ssl.", "unsecured"
"""The prefixes of the applied options of OAUTHBEARER's login module."""


def ignored_security_settings(values: Mapping[str, str], protocol: str, mechanism: str) -> Iterator[str]:
    """Yield each security setting that has no effect, with the reason. Raise ConfigError for one that restricts TLS."""
    uses_tls, uses_sasl = protocol.endswith("SSL"), protocol.startswith("SASL")
    applied = {"security.protocol", *(TLS.split() if uses_tls else ())}
    if uses_sasl:
        applied.update(SASL.split(), MECHANISMS.get(mechanism, PASSWORD).split())
    for name, value in values.items():
        if not name.startswith(SECURITY_PREFIXES) or name in applied or asks_for_nothing(name, value):
            continue
        is_for_tls = "ssl." in name or name == "security.providers"
        if not (uses_tls if is_for_tls else uses_sasl):
            yield f"{name}, which has no effect with security.protocol={protocol}"
        elif not is_for_tls:
            yield f"{name}, which commands do not use with sasl.mechanism={mechanism}"
        elif name in BROKER and BROKER[name].handling == "ignored":
            yield f"{name}, which applies only to Java"
        else:
            raise ConfigError(name, value, "commands cannot enforce this TLS setting; remove it")
    if uses_sasl and mechanism == "OAUTHBEARER":
        for option in module_options(values.get(JAAS), JAAS, OAUTH_MODULE):
            if not option.startswith(OAUTH_OPTIONS):
                yield f"the option {option} in {JAAS}, which commands do not use"


def asks_for_nothing(name: str, value: str) -> bool:
    """Return whether the value is empty, the default, or the name of something that is built in."""
    default = BROKER[name].default if name in BROKER else None
    return value in ("", default, *BUILT_IN_VALUES.get(name, ()))
