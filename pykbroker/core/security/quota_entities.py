"""Quota entities and their validation, for DescribeClientQuotas and AlterClientQuotas (KIP-546).

An entity is a user, a client ID, a user with a client ID, or an IP address. A null name is the default for all that
have no quota of their own. An entity's quotas are stored in its config znode, along with a user's SCRAM credentials:

    user alice                              users/alice
    user alice, client-id "app one"         users/alice/clients/app%20one
    client-id null                          clients/<default>
    ip 10.0.0.7                             ips/10.0.0.7

Kafka counterparts: ClientQuotaControlManager, ClientQuotasImage and ZkAdminManager.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import NamedTuple

from pykbroker.core.cluster.image import DEFAULT_ENTITY
from pykbroker.core.cluster.znodes import desanitize, sanitize
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

USER = "user"
CLIENT_ID = "client-id"
IP = "ip"
TYPES = (USER, CLIENT_ID, IP)

PRODUCE = "producer_byte_rate"
FETCH = "consumer_byte_rate"
REQUEST = "request_percentage"
MUTATION = "controller_mutation_rate"
CONNECTION = "connection_creation_rate"

MAX_INTEGER_QUOTAS = {PRODUCE: (1 << 63) - 1, FETCH: (1 << 63) - 1, CONNECTION: (1 << 31) - 1}
"""The quotas that are integers, each with the largest value that Kafka can read."""
CLIENT_QUOTA_KEYS = (PRODUCE, FETCH, REQUEST, MUTATION)
IP_QUOTA_KEYS = (CONNECTION,)

INTEGER_TOLERANCE = 1e-6

EXACT, DEFAULT, ANY = range(3)  # The match types of a filter.

Entity = Mapping[str, str | None]
"""Names by entity type. None is the default entity of that type."""


class QuotaChange(NamedTuple):
    """A change to one quota. A `value` of None removes it."""

    key: str
    value: float | None


class FilterComponent(NamedTuple):
    """One component of a quota filter. `match` is EXACT, DEFAULT or ANY."""

    type: str
    match: int
    name: str | None


def path_of(entity: Entity) -> str:
    """Return the entity's path below /config. Raise ApiError with INVALID_REQUEST if the entity is invalid."""
    for entity_type, name in entity.items():
        if entity_type not in TYPES:
            raise _invalid(f"Unsupported quota entity type {entity_type}; use one of {', '.join(TYPES)}.")
        if name == "":
            raise _invalid(f"The {entity_type} name is empty; use null for the default.")
    if IP in entity:
        if len(entity) > 1:
            raise _invalid("An IP quota cannot be combined with a user or a client ID.")
        address = entity[IP]
        if address is not None and not is_address(address):
            raise _invalid(f"{address} is not a valid IP address.")
        return f"ips/{_encode_name(address)}"
    if USER in entity:
        user = f"users/{_encode_name(entity[USER])}"
        return f"{user}/clients/{_encode_name(entity[CLIENT_ID])}" if CLIENT_ID in entity else user
    if CLIENT_ID in entity:
        return f"clients/{_encode_name(entity[CLIENT_ID])}"
    raise _invalid("A quota needs an entity: a user, a client ID, both, or an IP address.")


def entity_at(path: str) -> dict[str, str | None] | None:
    """Return the entity at a path below /config, or None if it is not a valid path of a quota entity."""
    try:
        match path.split("/"):
            case ["users", user]:
                return {USER: _decode_name(user)}
            case ["users", user, "clients", client]:
                return {USER: _decode_name(user), CLIENT_ID: _decode_name(client)}
            case ["clients", client]:
                return {CLIENT_ID: _decode_name(client)}
            case ["ips", address]:
                return {IP: _decode_name(address)}
    except ValueError:
        pass
    return None


def _encode_name(name: str | None) -> str:
    return DEFAULT_ENTITY if name is None else sanitize(name)


def _decode_name(element: str) -> str | None:
    return None if element == DEFAULT_ENTITY else desanitize(element)


def is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def quotas_in(config: Mapping[str, str]) -> dict[str, float]:
    """Return the quotas in an entity's config, skipping values that are not numbers."""
    quotas = {}
    for key in (*CLIENT_QUOTA_KEYS, *IP_QUOTA_KEYS):
        text = config.get(key)
        if text is not None:
            try:
                quotas[key] = float(text)
            except ValueError:
                continue
    return quotas


def apply_changes(config: Mapping[str, str], is_ip: bool, changes: Iterable[QuotaChange]) -> dict[str, str]:
    """Return the entity's config with the changes applied. Raise ApiError with INVALID_REQUEST if one is invalid."""
    after = dict(config)
    seen: set[str] = set()
    for key, value in changes:
        if key in seen:
            raise _invalid(f"The quota {key} is listed twice.")
        seen.add(key)
        if value is None:
            if key in CLIENT_QUOTA_KEYS or key in IP_QUOTA_KEYS:  # Do not remove a user's SCRAM credentials.
                after.pop(key, None)
        else:
            after[key] = _format_quota(key, value, IP_QUOTA_KEYS if is_ip else CLIENT_QUOTA_KEYS)
    return after


def _format_quota(key: str, value: float, valid_keys: Sequence[str]) -> str:
    if key not in valid_keys:
        raise _invalid(f"The quota {key} is not valid for this entity; use one of {', '.join(valid_keys)}.")
    if not math.isfinite(value) or value <= 0:
        raise _invalid(f"The quota {key} must be a number above 0, but is {value}.")
    maximum = MAX_INTEGER_QUOTAS.get(key)
    if maximum is None:
        return repr(value)
    if value > float(maximum):  # The largest int64 has no exact float.
        raise _invalid(f"The quota {key} must be at most {maximum}, but is {value}.")
    if value % 1 > INTEGER_TOLERANCE:
        raise _invalid(f"The quota {key} must be a whole number, but is {value}.")
    return str(min(int(value), maximum))


def check_filter(components: Sequence[FilterComponent]) -> None:
    """Validate a filter. Raise ApiError with INVALID_REQUEST, or UNSUPPORTED_VERSION for an unknown entity type."""
    types: set[str] = set()
    for entity_type, match, name in components:
        if not entity_type:
            raise _invalid("The filter has a component without an entity type.")
        if entity_type not in TYPES:
            raise ApiError(
                ErrorCode.UNSUPPORTED_VERSION,
                f"Unsupported quota entity type {entity_type}; use one of {', '.join(TYPES)}.",
            )
        if entity_type in types:
            raise _invalid(f"The filter has the entity type {entity_type} twice.")
        types.add(entity_type)
        if match not in (EXACT, DEFAULT, ANY):
            raise _invalid(f"Unknown match type {match}.")
        if match == EXACT and name is None:
            raise _invalid("An exact match needs a name; match the default instead.")
        if match != EXACT and name is not None:
            raise _invalid("Only an exact match may have a name.")
    if IP in types and len(types) > 1:
        raise _invalid("An IP filter cannot be combined with a user or a client ID.")


def matching_entities(
    configs: Mapping[str, Mapping[str, str]], components: Sequence[FilterComponent], strict: bool
) -> Iterator[tuple[Entity, dict[str, float]]]:
    """Yield each entity that has quotas and matches all components, with its quotas.

    `configs` is keyed by path below /config. With `strict`, an entity must have no other types than the components.
    """
    for path, config in configs.items():
        entity = entity_at(path)
        if entity is None or (strict and len(entity) != len(components)):
            continue
        if all(
            entity_type in entity and match in (ANY, _match_type(entity[entity_type], name))
            for entity_type, match, name in components
        ):
            quotas = quotas_in(config)
            if quotas:
                yield entity, quotas


def _match_type(name: str | None, filter_name: str | None) -> int | None:
    """Return the match type, other than ANY, with which a filter for `filter_name` selects this name."""
    if name is None:
        return DEFAULT
    return EXACT if name == filter_name else None


def _invalid(message: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, message)
