"""Broker settings for authorization and delegation tokens. `pykbroker.config.setting` describes the row format."""

# ruff: noqa: E501 - a row is one line

from __future__ import annotations

ROWS = """
# Authorization and delegation tokens
authorizer.class.name | string '' |  | read-only | used
    Enables ACLs. Each of Kafka's authorizer classes selects pykbroker's built-in authorizer. See also `super.users`.
principal.builder.class | class org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder |  | per-broker | refused:security
    The Java class that derives the principal of a connection.
connections.max.reauth.ms | long 0 |  | read-only | used
    The maximum lifetime of a SASL session. A client must re-authenticate before it ends. 0 means no limit.
delegation.token.secret.key | password null |  | read-only | used
    The key from which delegation token HMACs are derived, equal on all brokers. Tokens are disabled without it.
delegation.token.master.key | password null |  | read-only | used
    The former name of `delegation.token.secret.key`.
delegation.token.max.lifetime.ms | long 604800000 | >=1 | read-only | used
    The maximum lifetime of a delegation token, including renewals.
delegation.token.expiry.time.ms | long 86400000 | >=1 | read-only | used
    How long a delegation token is valid unless it is renewed.
delegation.token.expiry.check.interval.ms | long 3600000 | >=1 | read-only | used
    How often the controller deletes expired tokens. An expired token is rejected even before that.
security.providers | string null |  | read-only | refused:security
    Java classes that provide security algorithms.
password.encoder.secret | password null |  | read-only | ignored:zookeeper
    Kafka encrypts dynamic passwords in ZooKeeper with this secret. pykbroker refuses them with `zookeeper.connect`.
password.encoder.old.secret | password null |  | read-only | ignored:zookeeper
    The previous `password.encoder.secret`, for rotating it.
password.encoder.keyfactory.algorithm | string null |  | read-only | ignored:zookeeper
    The key derivation algorithm for encrypting dynamic password settings.
password.encoder.cipher.algorithm | string AES/CBC/PKCS5Padding |  | read-only | ignored:zookeeper
    The cipher for encrypting dynamic password settings.
password.encoder.key.length | int 128 | >=8 | read-only | ignored:zookeeper
    The key length for encrypting dynamic password settings.
password.encoder.iterations | int 4096 | >=1024 | read-only | ignored:zookeeper
    The number of key derivation rounds for encrypting dynamic password settings.
"""
