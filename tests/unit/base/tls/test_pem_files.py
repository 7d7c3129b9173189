"""Tests of the errors for unusable PEM files, which OpenSSL does not explain."""

from __future__ import annotations

from pathlib import Path

import pytest
import trustme

from pykbroker.cli.servers.zookeeper import server_tls
from pykbroker.errors import ConfigError

CERTIFICATE = trustme.CA().issue_cert("127.0.0.1")
CHAIN = b"".join(each.bytes() for each in CERTIFICATE.cert_chain_pems)
KEY = CERTIFICATE.private_key_pem.bytes()


@pytest.mark.parametrize(
    "data", [CHAIN + KEY, b"\xef\xbb\xbf" + CHAIN + KEY, (CHAIN + KEY).replace(b"\n", b"\r\n")]
)
def test_pem_file_with_a_bom_or_crlf_is_accepted(tmp_path: Path, data: bytes) -> None:
    file = tmp_path / "both.pem"
    file.write_bytes(data)
    assert server_tls(str(file), None) is not None


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (CHAIN, "no private key"),
        (KEY, "no certificate"),
        ((CHAIN + KEY).decode().encode("utf-16"), "UTF-16"),
        (
            CHAIN + b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nMII=\n-----END ENCRYPTED PRIVATE KEY-----\n",
            "password",
        ),
    ],
)
def test_error_states_why_a_pem_file_is_unusable(tmp_path: Path, data: bytes, reason: str) -> None:
    file = tmp_path / "some.pem"
    file.write_bytes(data)
    with pytest.raises(ConfigError, match=reason):
        server_tls(str(file), None)
