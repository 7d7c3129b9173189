"""The version of the installed package."""

from __future__ import annotations

from functools import cache


@cache  # A running process must not report the version that an upgrade has installed since.
def installed_version() -> str:
    from importlib import metadata  # noqa: PLC0415 - Its import takes 10 ms, which would delay a broker's startup.

    return metadata.version("pykbroker")
