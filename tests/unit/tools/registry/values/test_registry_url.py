"""The URL of a registry may have a password, which no error quotes."""

import pytest

from pykbroker.tools.registry.values.client import RegistryClient


@pytest.mark.parametrize(
    "password", ["secret/x", "123/secret", "secret?x", "x#secret", "[secret]", "secret://x"]
)
@pytest.mark.parametrize("scheme", ["https://", ""])
def test_password_that_needs_percent_encoding_is_not_quoted(scheme, password):
    with pytest.raises(ValueError, match="percent-encoded") as raised:
        RegistryClient(f"{scheme}key:{password}@127.0.0.1:8081")
    assert "secret" not in str(raised.value)


def test_percent_encoded_password_is_accepted():
    assert RegistryClient("https://key:a%2Fb@127.0.0.1:8081/api/").name == "https://127.0.0.1:8081/api"
