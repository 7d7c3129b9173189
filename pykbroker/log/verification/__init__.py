"""The read-only verification of logs, for `pykbroker verify-logs`, the background scan and the reads of consumers."""
