"""The Windows implementations of the interfaces in `pykbroker/machine` and `pykbroker/program_log.py`."""
