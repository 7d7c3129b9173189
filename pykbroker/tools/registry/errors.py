"""Error responses, with Confluent's error codes. The first three digits of a code are the HTTP status."""

from __future__ import annotations

from pykbroker.errors import shorten

MAX_MESSAGE_LENGTH = 20_000  # In characters. The reasons for an incompatibility quote a schema.


class RegistryError(Exception):
    """A request failed. `code` is the `error_code` of the response."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(shorten(message, MAX_MESSAGE_LENGTH))
        self.code = code

    @property
    def status(self) -> int:
        return self.code if self.code < 1000 else self.code // 100


def subject_not_found(subject: str) -> RegistryError:
    return RegistryError(40401, f"Subject '{subject}' not found.")


def version_not_found(version: int | str) -> RegistryError:
    return RegistryError(40402, f"Version {version} not found.")


def schema_not_found(schema_id: int | str | None = None) -> RegistryError:
    return RegistryError(40403, "Schema not found" if schema_id is None else f"Schema {schema_id} not found")


def subject_soft_deleted(subject: str) -> RegistryError:
    return RegistryError(
        40404, f"Subject '{subject}' was soft deleted. Set permanent=true to delete it permanently."
    )


def subject_not_soft_deleted(subject: str) -> RegistryError:
    return RegistryError(40405, f"Subject '{subject}' was not deleted first before being permanently deleted")


def version_soft_deleted(subject: str, version: int) -> RegistryError:
    prefix = f"Subject '{subject}' Version {version}"
    return RegistryError(40406, f"{prefix} was soft deleted. Set permanent=true to delete it permanently.")


def version_not_soft_deleted(subject: str, version: int) -> RegistryError:
    prefix = f"Subject '{subject}' Version {version}"
    return RegistryError(40407, f"{prefix} was not deleted first before being permanently deleted")


def config_not_found(subject: str) -> RegistryError:
    return RegistryError(40408, f"Subject '{subject}' does not have subject-level compatibility configured")


def mode_not_found(subject: str) -> RegistryError:
    return RegistryError(40409, f"Subject '{subject}' does not have subject-level mode configured")


def incompatible_schema(subject: str, reason: str) -> RegistryError:
    prefix = f'Schema being registered is incompatible with an earlier schema for subject "{subject}"'
    return RegistryError(409, f"{prefix}, details: {reason}")


def invalid_schema(reason: str) -> RegistryError:
    return RegistryError(42201, reason)


def invalid_version(version: str) -> RegistryError:
    allowed = 'Allowed values are between [1, 2^31-1] and the string "latest"'
    return RegistryError(
        42202, f"The specified version '{version:.100}' is not a valid version id. {allowed}"
    )


def invalid_compatibility_level() -> RegistryError:
    levels = "none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive"
    return RegistryError(42203, f"Invalid compatibility level. Valid values are {levels}")


def invalid_mode(reason: str = "Valid values are READWRITE, READONLY, IMPORT and FORWARD.") -> RegistryError:
    return RegistryError(42204, f"Invalid mode. {reason}")


def not_permitted(reason: str) -> RegistryError:
    return RegistryError(42205, reason)


def reference_exists(subject: str, version: int) -> RegistryError:
    return RegistryError(
        42206, f"One or more references exist to the schema {{subject={subject},version={version}}}."
    )


def invalid_subject(subject: str) -> RegistryError:
    return RegistryError(42208, f"The specified subject '{subject:.200}' is not a valid subject.")


def schema_too_large() -> RegistryError:
    hint = "the limit is max.message.bytes of the schemas topic"
    return RegistryError(42209, f"The schema is too large to be stored; {hint}")


def invalid_rule_set(reason: str) -> RegistryError:
    return RegistryError(42210, reason)


def context_not_empty(context: str) -> RegistryError:
    return RegistryError(42211, f"The specified context '{context}' is not empty.")


def store_unavailable(reason: str) -> RegistryError:
    return RegistryError(50001, f"The schemas topic is unavailable: {reason}")


def operation_timeout(reason: str) -> RegistryError:
    return RegistryError(
        50002, f"The write timed out: {reason.rstrip('.')}. It may have succeeded; retry the request."
    )


def forwarding_failed(leader: str, reason: str) -> RegistryError:
    return RegistryError(50003, f"Cannot forward the request to the leader at {leader}: {reason}")


def unknown_leader() -> RegistryError:
    return RegistryError(50004, "The registry has no leader at the moment. Retry the request.")
