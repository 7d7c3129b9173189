"""`pykbroker backup` and `pykbroker restore`. Their engine is in tools/backups."""
