"""The commands that run brokers for development and tests, and inject faults. pykbroker/testing does the work."""
