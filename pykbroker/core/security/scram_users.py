"""Sets, deletes and lists the SCRAM credentials in user configs (KIP-554). Kafka counterpart: ScramControlManager."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pykbroker.core.cluster.znodes import desanitize
from pykbroker.core.security.scram import HASHES, credential_from_salted, format_credential, parse_credential
from pykbroker.core.security.scram_limits import MAX_ITERATIONS, MECHANISM_IDS, MIN_ITERATIONS
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

USER_PREFIX = "users/"
KEY_BYTES = {"SCRAM-SHA-256": 32, "SCRAM-SHA-512": 64}


class ScramChange(NamedTuple):
    """A change to one mechanism of a user. `credential` is in the stored format, or None to delete it."""

    mechanism: str
    credential: str | None


def mechanism_of(number: int) -> str:
    """Return the mechanism with this number, or raise ApiError with UNSUPPORTED_SASL_MECHANISM."""
    if number not in MECHANISM_IDS:
        known = ", ".join(f"{each} ({name})" for each, name in MECHANISM_IDS.items())
        raise ApiError(
            ErrorCode.UNSUPPORTED_SASL_MECHANISM, f"Unknown SCRAM mechanism {number}; use one of {known}."
        )
    return MECHANISM_IDS[number]


def upsertion(
    number: int, salt: bytes, salted: bytes, iterations: int, checks_length: bool = True
) -> ScramChange:
    """Return the change that stores a salted password.

    Raises:
        ApiError: The mechanism is unknown, or the credential is unacceptable. Without `checks_length`, a salted password
            of any length but 0 is acceptable.
    """
    mechanism = mechanism_of(number)
    if not MIN_ITERATIONS <= iterations <= MAX_ITERATIONS:
        raise unacceptable_credential(
            f"The iteration count must be {MIN_ITERATIONS} to {MAX_ITERATIONS}, but is {iterations}."
        )
    if not salt or not salted or (checks_length and len(salted) != KEY_BYTES[mechanism]):
        raise unacceptable_credential(
            f"{mechanism} needs a salt, and a salted password of {KEY_BYTES[mechanism]} bytes."
        )
    return ScramChange(
        mechanism, format_credential(credential_from_salted(mechanism, salted, salt, iterations))
    )


def unacceptable_credential(message: str) -> ApiError:
    return ApiError(ErrorCode.UNACCEPTABLE_CREDENTIAL, message)


def apply_changes(stored: Mapping[str, str], changes: Sequence[ScramChange]) -> Mapping[str, str]:
    """Return the user's config with all changes applied. Raise ApiError if a credential to delete does not exist."""
    after = dict(stored)
    for mechanism, credential in changes:
        if credential is not None:
            after[mechanism] = credential
        elif after.pop(mechanism, None) is None:
            raise ApiError(ErrorCode.RESOURCE_NOT_FOUND, f"This user has no credential for {mechanism}.")
    return after


def iterations_of(config: Mapping[str, str]) -> dict[str, int]:
    """Return the iteration count of each valid credential in a user's config, by mechanism."""
    iterations = {}
    for mechanism in HASHES:
        if mechanism in config:
            try:
                iterations[mechanism] = parse_credential(config[mechanism]).iterations
            except ValueError:
                continue  # An invalid credential cannot authenticate.
    return iterations


def users_with_credentials(configs: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    for entity, config in configs.items():
        if entity.startswith(USER_PREFIX) and "/" not in entity[len(USER_PREFIX) :] and iterations_of(config):
            yield desanitize(entity[len(USER_PREFIX) :])
