"""The Click class of every option. It is separate from options.py, which does not import Click."""

from __future__ import annotations

from typing import Any

import click


class ScriptOption(click.Option):
    """An option. `only_for` lists the actions of a Kafka script to which it applies; if empty, it applies to all."""

    def __init__(self, *args: Any, only_for: str = "", **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.only_for = only_for.split()
