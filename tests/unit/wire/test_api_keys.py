"""The named API keys agree with the message declarations."""

from wire import api_keys
from wire.catalog import apis


def test_each_api_has_a_constant_with_its_key():
    named = {name.replace("_", ""): key for name, key in vars(api_keys).items() if name.isupper()}
    declared = {request.name.removesuffix("Request").upper(): key for key, (request, _) in apis().items()}
    assert named == declared
