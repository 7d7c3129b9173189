"""Dispatch a command to the function that decides it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pykbroker.tools.registry.decisions.commands import (
    Command,
    Decision,
    DeleteConfig,
    DeleteContext,
    DeleteMode,
    DeleteSubject,
    DeleteVersion,
    Register,
    SetMode,
    UpdateConfig,
)
from pykbroker.tools.registry.decisions.deletion import delete_context, delete_subject, delete_version
from pykbroker.tools.registry.decisions.registration import register
from pykbroker.tools.registry.decisions.settings import delete_config, delete_mode, set_mode, update_config
from pykbroker.tools.registry.subjects import Subjects

HANDLERS: dict[type[Command], Callable[[Subjects, Any], Decision]] = {
    Register: register,
    DeleteVersion: delete_version,
    DeleteSubject: delete_subject,
    UpdateConfig: update_config,
    DeleteConfig: delete_config,
    SetMode: set_mode,
    DeleteMode: delete_mode,
    DeleteContext: delete_context,
}


def decide(subjects: Subjects, command: Command) -> Decision:
    """Return the records that a command writes and its result, or raise RegistryError."""
    return HANDLERS[type(command)](subjects, command)
