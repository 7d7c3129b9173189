"""Tests of certificate principals: Java's format of the subject, and ssl.principal.mapping.rules."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from pykbroker.core.security.certificate_names import parse_rules, subject_of

SOME_DAY = datetime(2030, 1, 1, tzinfo=UTC)  # The validity dates are not checked.
CN, ORG, UNIT = NameOID.COMMON_NAME, NameOID.ORGANIZATION_NAME, NameOID.ORGANIZATIONAL_UNIT_NAME


def certificate(*parts: list[tuple[x509.ObjectIdentifier, str]]) -> bytes:
    """Return a certificate whose subject has these relative distinguished names, in certificate order."""
    name = x509.Name(
        x509.RelativeDistinguishedName(x509.NameAttribute(*value) for value in part) for part in parts
    )
    key = ec.generate_private_key(ec.SECP256R1())
    builder = x509.CertificateBuilder().subject_name(name).issuer_name(x509.Name([]))
    builder = (
        builder.public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(SOME_DAY)
        .not_valid_after(SOME_DAY)
    )
    return builder.sign(key, SHA256()).public_bytes(Encoding.DER)


@pytest.mark.parametrize(
    ("parts", "subject"),
    [
        (
            [[(NameOID.COUNTRY_NAME, "DE")], [(ORG, "Example")], [(UNIT, "People")], [(CN, "alice")]],
            "CN=alice,OU=People,O=Example,C=DE",
        ),
        ([[(CN, "a"), (NameOID.USER_ID, "7")]], "CN=a+UID=7"),
        (
            [
                [(NameOID.DOMAIN_COMPONENT, "org")],
                [(NameOID.STREET_ADDRESS, "x")],
                [(NameOID.LOCALITY_NAME, "y")],
            ],
            "L=y,STREET=x,DC=org",
        ),
        ([[(NameOID.STATE_OR_PROVINCE_NAME, "Ort")], [(CN, "J\u00fcrgen")]], "CN=J\u00fcrgen,ST=Ort"),
        ([[(CN, 'a,b=c+d<e>f#g;h"i\\j')]], 'CN=a\\,b\\=c\\+d\\<e\\>f\\#g\\;h\\"i\\\\j'),
        ([[(CN, "  two ")]], "CN=\\ \\ two\\ "),
        ([[(NameOID.EMAIL_ADDRESS, "a@b")], [(CN, "x")]], "CN=x,1.2.840.113549.1.9.1=#1603614062"),
        ([[(NameOID.SERIAL_NUMBER, "12")]], "2.5.4.5=#13023132"),
    ],
)
def test_subject_is_formatted_as_in_java(
    parts: list[list[tuple[x509.ObjectIdentifier, str]]], subject: str
) -> None:
    """The expected values are from X500Principal.getName() of Java 17."""
    assert subject_of(certificate(*parts)) == subject


def test_oversized_subject_is_rejected() -> None:
    with pytest.raises(ValueError, match="too long"):
        subject_of(certificate([(ORG, "x" * 5000)]))


ALICE = "CN=Alice,OU=People,O=Example"


@pytest.mark.parametrize(
    ("rules", "name"),
    [
        ("DEFAULT", ALICE),
        ("", None),
        ("RULE:^CN=(.*?),.*$/$1/", "Alice"),
        ("RULE:^CN=(.*?),.*$/$1/L", "alice"),
        ("RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/U , DEFAULT", "ALICE@PEOPLE"),
        ("RULE:^CN=([^,]*),O=.*$/$1/,RULE:^.*OU=(.*?),.*$/$1/L", "people"),
        ("RULE:^CN=Bob$/bob/", None),
        ("RULE:^CN=Bob$/bob/,DEFAULT", ALICE),
        ("RULE:CN=Alice/x/,,DEFAULT", ALICE),  # A pattern must match the whole subject.
        (r"RULE:^(.*)$/a\/b/", "a/b"),
        ("RULE:^CN=(.*?),.*$/$12$3/", "Alice2$3"),
    ],
)
def test_mapping_rules_produce_the_principal_name(rules: str, name: str | None) -> None:
    assert parse_rules(rules)(ALICE) == name


@pytest.mark.parametrize("rules", ["alice", "RULE:x", "RULE:a/b/X", "RULE:(/x/", "DEFAULT;DEFAULT"])
def test_malformed_mapping_rule_is_rejected(rules: str) -> None:
    with pytest.raises(ValueError, match=r"RULE|expression"):
        parse_rules(rules)


@pytest.mark.slower
def test_mapping_rules_do_not_backtrack_catastrophically() -> None:
    """The first subject would take `re` years."""
    name_of = parse_rules(r"RULE:^CN=((\w+)+)!$/$1/,DEFAULT")
    assert name_of(f"CN={'a' * 60}") == f"CN={'a' * 60}"
    name_of = parse_rules(r"RULE:^(.*)(.*)(.*)(.*)\1\2\3\4!$/$1/,DEFAULT")
    assert isinstance(name_of("CN=" + "ab" * 500), ValueError), "the next rule must not apply"
