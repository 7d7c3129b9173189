"""The fixture that loads compose files."""

from tests.support.run.compose import load

__all__ = ["load"]
