"""Creates the initial SCRAM users that pykbroker.create.users lists as NAME="PASSWORD".

This gives a new cluster a user who can authenticate and create others. Existing credentials are never overwritten.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.config.jaas import parse_options
from pykbroker.core.cluster.znodes import sanitize
from pykbroker.core.security.scram import HASHES, make_salt, stored_credential
from pykbroker.errors import ApiError, ConfigError
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.base.machine.clock import Clock
    from pykbroker.base.machine.threads import Threads
    from pykbroker.core.cluster.image import ClusterImage
    from pykbroker.server.controller.config_admin import ConfigAdmin

logger = get_logger(__name__)

SETTING = "pykbroker.create.users"
SALT_BYTES = 17
# For conflicts with another broker.
MAX_ATTEMPTS = 10
RETRY_S = 0.1


def parse_users(text: str) -> Mapping[str, str]:
    try:
        return parse_options(text)
    except ValueError as error:
        raise ConfigError(SETTING, "[hidden]", f'{error}; give NAME="PASSWORD" NAME="PASSWORD" ...') from None


async def create_initial_users(
    users: Mapping[str, str],
    image: Callable[[], ClusterImage],
    configs: ConfigAdmin,
    clock: Clock,
    threads: Threads,
) -> None:
    """Create the missing credentials, and return when they can be used."""
    for name, password in users.items():
        entity = f"users/{sanitize(name)}"
        missing = [each for each in HASHES if each not in image().config(entity)]
        if not missing:
            continue
        credentials: Mapping[str, str] = {
            mechanism: await threads.run(
                stored_credential, password, mechanism, make_salt(clock.random_bytes(SALT_BYTES))
            )
            for mechanism in missing
        }
        for tries_left in reversed(range(MAX_ATTEMPTS)):
            try:
                await configs.change(entity, partial(merge_credentials, credentials))
                break
            except ApiError as error:
                # The brokers of a new cluster start together, and all create the same users.
                if error.code is not ErrorCode.NOT_CONTROLLER or not tries_left:
                    logger.error("Cannot create the user %s from %s: %s", name, SETTING, error)
                    break
            await trio.sleep(RETRY_S)


def merge_credentials(credentials: Mapping[str, str], stored: Mapping[str, str]) -> Mapping[str, str]:
    """Merge new credentials into the stored ones, which take precedence."""
    return {**credentials, **stored}
