"""The name under which serve.py imports `registry_process`."""

from __future__ import annotations

from pykbroker.cli.registry_process import registry_process as registry_beside

__all__ = ["registry_beside"]
