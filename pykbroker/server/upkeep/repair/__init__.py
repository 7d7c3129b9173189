"""The background scan for damaged replicas, and their repair (docs/decisions/0017-damaged-replicas.md)."""
