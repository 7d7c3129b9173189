"""The options with which `consume`, `export` and `copy` select records."""

from __future__ import annotations

from pykbroker.cli.common.options import argument, option

TOPICS = argument("TOPIC...")
WHERE = option(
    "--where FIELD=VALUE",
    "Only the records with this field of the value, such as customer.id=c3, or with key=42, key.id=7 or header.NAME=TEXT."
    " May be repeated, and all must match.",
)
UNTIL = option("WHERE", "The first offset or time that is left out, in the same forms as --from. [end]")
