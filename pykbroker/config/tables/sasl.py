"""Broker settings of logins (SASL).

The form of a row stands at the head of `pykbroker.config.setting`.
"""

# ruff: noqa: E501 - a row is one line

from __future__ import annotations

ROWS = """
# SASL
sasl.enabled.mechanisms | list GSSAPI |  | per-broker | used
    Ways to log in on the listeners whose protocol begins with SASL.
sasl.mechanism.inter.broker.protocol | string GSSAPI |  | per-broker | used
    Login mechanism between brokers; unset: the first of sasl.enabled.mechanisms.
sasl.mechanism.controller.protocol | string GSSAPI |  | read-only | used
    The SASL mechanism for connections to controller listeners. If it is not set, the listener's first enabled one is used.
sasl.jaas.config | password null |  | per-broker | used
    Login modules, with the users of PLAIN as options user_NAME="PASSWORD".
pykbroker.create.users | password null |  | read-only | used
    Users of SCRAM that are created at the first start: NAME="PASSWORD" NAME="PASSWORD" ...
sasl.server.callback.handler.class | class null |  | read-only | used
    Java class that checks logins: only those of OAUTHBEARER are known.
sasl.client.callback.handler.class | class null |  | read-only | refused:class
    Java class that supplies this broker's own login; Kafka's own mean what is done here anyway.
sasl.login.callback.handler.class | class null |  | read-only | refused:class
    Java class that answers a login module; Kafka's own mean what is done here anyway.
sasl.login.class | class null |  | read-only | refused:class
    Java class that logs in; Kafka's own mean what is done here anyway.
sasl.login.connect.timeout.ms | int null |  | read-only | used
    Wait for a connection to the identity provider, of which this broker wants a token.
sasl.login.read.timeout.ms | int null |  | read-only | used
    Wait for its answer, added to the former; without both, ten seconds.
sasl.login.refresh.window.factor | double 0.8 |  | per-broker | used
    Share of a token's life after which this broker gets a new one for its own logins.
sasl.login.refresh.window.jitter | double 0.05 |  | per-broker | ignored:security
    Spread of that moment.
sasl.login.refresh.min.period.seconds | short 60 |  | per-broker | ignored:security
    Least time before a login is renewed.
sasl.login.refresh.buffer.seconds | short 300 |  | per-broker | ignored:security
    Time kept before a login ends.
sasl.login.retry.backoff.ms | long 100 |  | read-only | used
    Wait after this broker could not get a token; it grows with each failure.
sasl.login.retry.backoff.max.ms | long 10000 |  | read-only | used
    The longest such wait.
sasl.server.max.receive.size | int 524288 |  | read-only | used
    Longest message of a login; 16 KiB before a mechanism is picked.
sasl.kerberos.service.name | string null |  | per-broker | ignored:security
    Kerberos service name of the brokers.
sasl.kerberos.principal.to.local.rules | list DEFAULT |  | per-broker | ignored:security
    Rules that turn a Kerberos name into a user.
sasl.kerberos.kinit.cmd | string /usr/bin/kinit |  | per-broker | ignored:security
    Path of kinit.
sasl.kerberos.min.time.before.relogin | long 60000 |  | per-broker | ignored:security
    Least time between two Kerberos logins.
sasl.kerberos.ticket.renew.jitter | double 0.05 |  | per-broker | ignored:security
    Spread of the moment of renewal.
sasl.kerberos.ticket.renew.window.factor | double 0.8 |  | per-broker | ignored:security
    Share of a ticket's life after which it is renewed.
sasl.oauthbearer.jwks.endpoint.url | string null |  | read-only | used
    Where the identity provider's public keys are that tokens are checked with: https://..., or file:///PATH.
sasl.oauthbearer.jwks.endpoint.refresh.ms | long 3600000 |  | read-only | used
    How often those keys are read again; a token with an unknown key has them read sooner.
sasl.oauthbearer.jwks.endpoint.retry.backoff.ms | long 100 |  | read-only | used
    Wait after those keys could not be read; it grows with each failure.
sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms | long 10000 |  | read-only | used
    The longest such wait.
sasl.oauthbearer.token.endpoint.url | string null |  | read-only | used
    Where this broker gets the tokens for its own login at others: https://..., or file:///PATH.
sasl.oauthbearer.expected.audience | list '' |  | read-only | used
    Audiences, of which a token must name one.
sasl.oauthbearer.expected.issuer | string null |  | read-only | used
    Issuer that a token must name.
sasl.oauthbearer.allow.unverified.audience | boolean false |  | read-only | used
    Take tokens for any audience where none is expected.
sasl.oauthbearer.allow.unverified.issuer | boolean false |  | read-only | used
    Take tokens of any issuer where none is expected.
sasl.oauthbearer.clock.skew.seconds | int 30 |  | read-only | used
    By how much the provider's clock may differ.
sasl.oauthbearer.scope | string null |  | read-only | used
    Scope of the token that this broker asks for.
sasl.oauthbearer.scope.claim.name | string scope |  | read-only | used
    Claim that holds the scope, which has to be a text or a list of texts.
sasl.oauthbearer.sub.claim.name | string sub |  | read-only | used
    Claim that holds the user.
sasl.oauthbearer.jwt.retriever.class | class org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever |  | read-only | refused:class
    Java class that gets tokens; Kafka's own do it as is done here, but for the one that signs assertions.
sasl.oauthbearer.jwt.validator.class | class org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator |  | read-only | refused:class
    Java class that checks tokens; Kafka's own do it as is done here.
sasl.oauthbearer.client.credentials.client.id | string null |  | read-only | used
    Id with which this broker asks for a token.
sasl.oauthbearer.client.credentials.client.secret | password null |  | read-only | used
    Secret with which this broker asks for a token.
sasl.oauthbearer.assertion.algorithm | string RS256 | any case of es256, rs256 | read-only | ignored:security
    Algorithm that signs an assertion.
sasl.oauthbearer.assertion.claim.aud | string null |  | read-only | ignored:security
    Audience in an assertion.
sasl.oauthbearer.assertion.claim.iss | string null |  | read-only | ignored:security
    Issuer in an assertion.
sasl.oauthbearer.assertion.claim.sub | string null |  | read-only | ignored:security
    Subject in an assertion.
sasl.oauthbearer.assertion.claim.exp.seconds | int 300 | 0..86400 | read-only | ignored:security
    Life of an assertion.
sasl.oauthbearer.assertion.claim.nbf.seconds | int 60 | 0..3600 | read-only | ignored:security
    How far before now an assertion begins to hold.
sasl.oauthbearer.assertion.claim.jti.include | boolean false |  | read-only | ignored:security
    Give each assertion an id.
sasl.oauthbearer.assertion.file | string null |  | read-only | refused:protection
    File with a ready assertion.
sasl.oauthbearer.assertion.template.file | string null |  | read-only | refused:protection
    File with the frame of an assertion.
sasl.oauthbearer.assertion.private.key.file | string null |  | read-only | refused:protection
    File with the key that signs an assertion.
sasl.oauthbearer.assertion.private.key.passphrase | password null |  | read-only | refused:protection
    Password of that key.
"""
