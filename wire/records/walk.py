"""`pykbroker version` imports IS_COMPILED from here."""

from wire.records.parsing import IS_COMPILED as IS_COMPILED
