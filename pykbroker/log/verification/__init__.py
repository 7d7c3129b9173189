"""The read-only verification of logs, for `pykbroker verify-logs` and the background scan."""
