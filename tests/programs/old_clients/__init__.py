"""Everyday operations with releases of the Python clients that are years old. `make test-old-clients` runs them."""
