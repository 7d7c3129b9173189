"""The Windows implementations of the interfaces in `machine/`, `processes/` and `program_log.py`."""
