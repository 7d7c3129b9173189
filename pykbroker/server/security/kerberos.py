"""The settings of SASL/GSSAPI on a listener. gssapi_server.py performs the exchange."""

from __future__ import annotations

from functools import partial

from pykbroker.base.machine.kerberos_replay_cache import replay_cache_problem
from pykbroker.base.program_log import get_logger
from pykbroker.config.kerberos import (
    ANY_PRINCIPAL,
    JAAS,
    KEYTAB_EXAMPLE,
    MECHANISM,
    SERVICE_NAME,
    read_login,
    warn_about_ignored_option,
)
from pykbroker.core.security.kerberos_names import ShortNamer
from pykbroker.credentials.kerberos_library import CONFIG_FILE, load_library, require_readable
from pykbroker.errors import ConfigError
from pykbroker.server.security.mechanisms import (
    MECHANISMS,
    MechanismContext,
    SaslServerFactory,
    reject_custom_handler,
)

logger = get_logger(__name__)

RULES = "sasl.kerberos.principal.to.local.rules"


def prepare(context: MechanismContext) -> SaslServerFactory:
    settings = context.settings
    enabled = settings.name("sasl.enabled.mechanisms")
    login = read_login(settings)
    # GSSAPI is the default, so the user may want another mechanism.
    if login is None or login.keytab is None:
        others = ", ".join(each for each in MECHANISMS if each != MECHANISM)
        fix = f"it needs a keytab; set {JAAS}={KEYTAB_EXAMPLE} or give one or more of {others}"
        raise ConfigError(enabled, MECHANISM, fix)
    reject_custom_handler(settings)
    if login.principal == ANY_PRINCIPAL and not login.service:
        fix = "with principal=*, tickets for every service in the keytab would be accepted; give for example kafka"
        raise ConfigError(settings.name(SERVICE_NAME), "", fix)
    try:
        namer = ShortNamer(settings.listing(RULES))
    except ValueError as error:
        raise ConfigError(settings.name(RULES), ",".join(settings.listing(RULES)), str(error)) from None
    load_library(enabled, settings.config.text(CONFIG_FILE))
    from pykbroker.server.security.gssapi_server import Acceptor, GssapiServer  # noqa: PLC0415

    acceptor = Acceptor(login, namer, context.world.threads)
    if context.may_block:
        require_readable(settings.name(JAAS), "[hidden]", login.keytab)
        if (reason := acceptor.check_keytab()) is not None:
            fix = (
                f"cannot use {login.keytab} for {login.principal}: {reason}; `klist -k` lists its principals"
            )
            raise ConfigError(settings.name(JAAS), "[hidden]", fix)
        warn_about_ignored_option(settings)
        if (problem := replay_cache_problem()) is not None:
            logger.error(
                "GSSAPI authentication will fail, because the Kerberos replay cache is unusable: %s", problem
            )
    context.add_check(acceptor.check_keytab)
    context.add_check(replay_cache_problem)
    return partial(GssapiServer, acceptor)
