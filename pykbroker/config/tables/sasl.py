"""Broker settings for SASL authentication. `pykbroker.config.setting` describes the row format."""

# ruff: noqa: E501 - a row is one line

from __future__ import annotations

ROWS = """
# SASL
sasl.enabled.mechanisms | list GSSAPI |  | per-broker | used
    The mechanisms that SASL_PLAINTEXT and SASL_SSL listeners accept.
sasl.mechanism.inter.broker.protocol | string GSSAPI |  | per-broker | used
    The SASL mechanism between brokers. If it is not set, the first of `sasl.enabled.mechanisms` is used.
sasl.mechanism.controller.protocol | string GSSAPI |  | read-only | used
    The SASL mechanism for connections to controller listeners. If it is not set, the listener's first enabled one is used.
sasl.jaas.config | password null |  | per-broker | used
    The JAAS login modules. They hold the broker's own credentials, and PLAIN users as user_NAME="PASSWORD".
pykbroker.create.users | password null |  | read-only | used
    SCRAM users to create at startup if they are missing, as NAME="PASSWORD" NAME="PASSWORD" ...
sasl.server.callback.handler.class | class null |  | read-only | used
    The Java class that verifies credentials. Only Kafka's built-in handlers are accepted.
sasl.client.callback.handler.class | class null |  | read-only | refused:class
    The Java class that supplies the broker's own credentials. Kafka's built-in handlers are accepted.
sasl.login.callback.handler.class | class null |  | read-only | refused:class
    The Java class that handles a login module's callbacks. Kafka's built-in handlers are accepted.
sasl.login.class | class null |  | read-only | refused:class
    The Java class that performs the broker's own JAAS login. Kafka's built-in classes are accepted.
sasl.login.connect.timeout.ms | int null |  | read-only | used
    The connect timeout for token requests. It is added to `sasl.login.read.timeout.ms` to give one timeout.
sasl.login.read.timeout.ms | int null |  | read-only | used
    The read timeout for token requests. If neither this nor the connect timeout is set, a request may take 10 seconds.
sasl.login.refresh.window.factor | double 0.8 |  | per-broker | used
    The fraction of its lifetime after which the broker refreshes its own OAuth token.
sasl.login.refresh.window.jitter | double 0.05 |  | per-broker | ignored:security
    The random variation of the time at which a token is refreshed.
sasl.login.refresh.min.period.seconds | short 60 |  | per-broker | ignored:security
    The minimum time between two refreshes of a token.
sasl.login.refresh.buffer.seconds | short 300 |  | per-broker | ignored:security
    The minimum remaining lifetime at which a token is refreshed.
sasl.login.retry.backoff.ms | long 100 |  | read-only | used
    The initial delay before a failed token request is retried. It grows with each failure.
sasl.login.retry.backoff.max.ms | long 10000 |  | read-only | used
    The maximum delay before a failed token request is retried.
sasl.server.max.receive.size | int 524288 |  | read-only | used
    The maximum size of a SASL message. Before the client has chosen a mechanism, the limit is 16 KiB.
sasl.kerberos.service.name | string null |  | per-broker | used
    The first component of the brokers' Kerberos principals, such as kafka.
sasl.kerberos.principal.to.local.rules | list DEFAULT |  | per-broker | used
    The rules that map Kerberos principals to user names.
pykbroker.krb5.conf | string null |  | read-only | used
    The path of krb5.conf, which -Djava.security.krb5.conf also sets. The default is KRB5_CONFIG or the system's file.
sasl.kerberos.kinit.cmd | string /usr/bin/kinit |  | per-broker | ignored:security
    The path of the kinit command.
sasl.kerberos.min.time.before.relogin | long 60000 |  | per-broker | ignored:security
    The minimum time between two attempts to renew a Kerberos ticket.
sasl.kerberos.ticket.renew.jitter | double 0.05 |  | per-broker | ignored:security
    The random variation of the time at which a Kerberos ticket is renewed.
sasl.kerberos.ticket.renew.window.factor | double 0.8 |  | per-broker | ignored:security
    The fraction of its lifetime after which a Kerberos ticket is renewed.
sasl.oauthbearer.jwks.endpoint.url | string null |  | read-only | used
    The URL of the identity provider's public keys (JWKS), which verify tokens: https://... or file:///PATH.
sasl.oauthbearer.jwks.endpoint.refresh.ms | long 3600000 |  | read-only | used
    How often the JWKS is reloaded. A token with an unknown key triggers an earlier reload.
sasl.oauthbearer.jwks.endpoint.retry.backoff.ms | long 100 |  | read-only | used
    The initial delay before a failed JWKS request is retried. It grows with each failure.
sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms | long 10000 |  | read-only | used
    The maximum delay before a failed JWKS request is retried.
sasl.oauthbearer.token.endpoint.url | string null |  | read-only | used
    Where the broker gets the token with which it authenticates to other brokers: https://... or file:///PATH.
sasl.oauthbearer.expected.audience | list '' |  | read-only | used
    The accepted audiences. A token must name at least one of them.
sasl.oauthbearer.expected.issuer | string null |  | read-only | used
    The issuer that a token must name.
sasl.oauthbearer.allow.unverified.audience | boolean false |  | read-only | used
    Whether tokens for any audience are accepted when no expected audience is set.
sasl.oauthbearer.allow.unverified.issuer | boolean false |  | read-only | used
    Whether tokens from any issuer are accepted when no expected issuer is set.
sasl.oauthbearer.clock.skew.seconds | int 30 |  | read-only | used
    The tolerated difference between the provider's clock and the broker's. A session still ends at its token's `exp`.
sasl.oauthbearer.scope | string null |  | read-only | used
    The scope that the broker requests for its own token.
sasl.oauthbearer.scope.claim.name | string scope |  | read-only | used
    The claim that holds a token's scope, which must be a string or a list of strings.
sasl.oauthbearer.sub.claim.name | string sub |  | read-only | used
    The claim that holds the principal's name.
sasl.oauthbearer.jwt.retriever.class | class org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever |  | read-only | refused:class
    The Java class that obtains tokens. Kafka's built-in classes are accepted, except the one that signs assertions.
sasl.oauthbearer.jwt.validator.class | class org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator |  | read-only | refused:class
    The Java class that validates tokens. Kafka's built-in classes are accepted.
sasl.oauthbearer.client.credentials.client.id | string null |  | read-only | used
    The OAuth client ID with which the broker requests its own token.
sasl.oauthbearer.client.credentials.client.secret | password null |  | read-only | used
    The OAuth client secret with which the broker requests its own token.
sasl.oauthbearer.assertion.algorithm | string RS256 | any case of es256, rs256 | read-only | ignored:security
    The algorithm that signs a JWT assertion.
sasl.oauthbearer.assertion.claim.aud | string null |  | read-only | ignored:security
    The audience claim of a JWT assertion.
sasl.oauthbearer.assertion.claim.iss | string null |  | read-only | ignored:security
    The issuer claim of a JWT assertion.
sasl.oauthbearer.assertion.claim.sub | string null |  | read-only | ignored:security
    The subject claim of a JWT assertion.
sasl.oauthbearer.assertion.claim.exp.seconds | int 300 | 0..86400 | read-only | ignored:security
    The lifetime of a JWT assertion.
sasl.oauthbearer.assertion.claim.nbf.seconds | int 60 | 0..3600 | read-only | ignored:security
    How long before its creation a JWT assertion becomes valid.
sasl.oauthbearer.assertion.claim.jti.include | boolean false |  | read-only | ignored:security
    Whether each JWT assertion gets a unique ID.
sasl.oauthbearer.assertion.file | string null |  | read-only | refused:security
    A file that contains a signed JWT assertion.
sasl.oauthbearer.assertion.template.file | string null |  | read-only | refused:security
    A file that contains the template for JWT assertions.
sasl.oauthbearer.assertion.private.key.file | string null |  | read-only | refused:security
    A file that contains the private key for signing JWT assertions.
sasl.oauthbearer.assertion.private.key.passphrase | password null |  | read-only | refused:security
    The password of the private key for signing JWT assertions.
"""
