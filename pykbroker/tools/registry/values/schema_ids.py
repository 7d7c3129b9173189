"""Checks the schema IDs in loaded bytes against the target's registry.

An ID means another schema in each registry, and Avro data often decodes without an error under the wrong one. An export
with `decoded_value` shows what the bytes meant, so the target's schema must give the same. Without that, nothing can vouch
for an ID. Other data begins with a zero byte too, so it is reported only if the target has a subject for it.
"""

from __future__ import annotations

import json
from collections.abc import Iterator

from pykbroker.base.text.words import join_first
from pykbroker.errors import shorten
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_files.schema_encoding import FoundIds, Sample
from pykbroker.tools.registry.values.client import SCHEMA_NOT_FOUND, RegistryClient, SchemaUnavailable
from pykbroker.tools.registry.values.exact_json import to_json
from pykbroker.tools.registry.values.serde import deserialize

MAX_EXCERPT_CHARS = 80


def check_schema_ids(found: FoundIds, registry: RegistryClient | None, option: str) -> Iterator[str]:
    """Yield a warning for each part with IDs that may be wrong. `option` is how the user asks for a new encoding.

    Raises:
        CommandError: An ID is certainly wrong, or the registry cannot be read.
    """
    for (topic, part), samples in found.by_part.items():
        fix = f"{option} encodes decoded_{part} of `pykbroker export --schema-registry` with the target's schema"
        try:
            has_subject = registry is not None and registry.has_subject(f"{topic}-{part}")
            unverified = [
                str(schema_id)
                for schema_id, sample in sorted(samples.items())
                if (
                    has_subject
                    if sample is None
                    else not is_verified(registry, topic, part, schema_id, sample)
                )
            ]
        except SchemaUnavailable as error:
            raise CommandError(f"cannot check the schema IDs of {topic}: {error}") from None
        except ValueError as error:
            raise CommandError(f"topic {topic}: {error}; {fix}") from None
        if unverified:
            yield (
                f"Warning: the {part}s for {topic} keep the schema IDs of the file ({join_first(unverified)}), which may"
                f" mean other schemas in the target's registry; {fix}."
            )


def is_verified(
    registry: RegistryClient | None, topic: str, part: str, schema_id: int, sample: Sample
) -> bool:
    """Return whether the registry decodes a sample as the original one did. Raise ValueError if it has another schema."""
    if registry is None:
        return False
    subject = f"{topic}-{part}"
    try:
        registry.by_id(schema_id, subject)
    except SchemaUnavailable as error:
        if error.error_code != SCHEMA_NOT_FOUND:
            raise
        return False

    result = deserialize(registry, part, sample.data, subject=subject)
    text = to_json(result.value)
    if not result.error and json.loads(text) == json.loads(sample.decoded):
        return True
    outcome = "cannot be decoded" if result.error else f"would become {shorten(text, MAX_EXCERPT_CHARS)}"
    raise ValueError(
        f"the ID {schema_id} means another schema in the target's registry, so the {part}"
        f" {shorten(sample.decoded, MAX_EXCERPT_CHARS)} {outcome}"
    )
