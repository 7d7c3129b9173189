"""The Kerberos realm of test brokers. A process has one, which starts at its first use and ends with the process.

The Kerberos library finds its realm and its default user only in the environment, and kafka-python and aiokafka have no
setting for either. So while a broker uses the realm, the process's environment points to it. Child processes inherit that.
"""

from __future__ import annotations

import atexit
import os
import re
import shlex
from collections.abc import Callable, Mapping
from threading import RLock

from pykbroker.config.jaas import KERBEROS_MODULE, quote_value
from pykbroker.config.jvm_options import KRB5_PROPERTY
from pykbroker.config.kerberos import SERVICE_NAME
from pykbroker.credentials.kerberos_library import CONFIG_FILE
from pykbroker.testing.kdc import HOST, Kdc

REALM = "PYKBROKER.TEST"
SERVICE = "kafka"
# Java looks up the name of a broker's address, and the others use it as it is.
SERVICE_HOSTS = (HOST, "localhost")
JAVA_OPTIONS = "JAVA_TOOL_OPTIONS"
USER_NAME = re.compile(rf"(?!({SERVICE}|krbtgt|kadmin|K)/)\w[\w.-]*(/\w[\w.-]*)?", re.ASCII)

_lock = RLock()
_realms: dict[int, Realm] = {}  # By process ID: a forked process starts its own.


def check_users(users: Mapping[str, str]) -> None:
    """Raise ValueError unless these names and passwords can be principals of the realm."""
    if not users:
        raise ValueError("Kerberos needs at least one user")
    for name, password in users.items():
        if not USER_NAME.fullmatch(name):
            raise ValueError(
                f"{name!r} cannot be a Kerberos user; give NAME or NAME/HOST with letters, digits and . _ -,"
                " without a realm, and not of a service"
            )
        if not password or "\0" in password:
            raise ValueError(f"the Kerberos user {name!r} needs a password")


def realm() -> Realm:
    """Return this process's realm. Raise StartError if it cannot start."""
    with _lock:
        if os.getpid() not in _realms:
            _realms[os.getpid()] = Realm()
        return _realms[os.getpid()]


class Realm:
    """The KDC, the brokers' keytab and the users of all test brokers in this process."""

    def __init__(self) -> None:
        self.kdc = Kdc(REALM)
        self._process_id = os.getpid()
        atexit.register(self._close)
        self._keytab = self.kdc.add_service("service+", *(f"{SERVICE}/{host}" for host in SERVICE_HOSTS))
        self._passwords: dict[str, str] = {}
        self._holders = 0
        self._replaced: dict[str, str | None] = {}  # The environment variables from before the first holder.

    def _close(self) -> None:
        if os.getpid() == self._process_id:
            self.kdc.close()

    def add_users(self, users: Mapping[str, str]) -> None:
        with _lock:
            for name, password in users.items():
                if (name, password) not in self._passwords.items():
                    self.kdc.add_user(name, password)
                    self._passwords[name] = password

    def broker_settings(self, listener: str) -> dict[str, str]:
        options = (
            f'useKeyTab=true storeKey=true isInitiator=false keyTab={quote_value(self._keytab)} principal="*"'
        )
        return {
            CONFIG_FILE: self.kdc.config,
            SERVICE_NAME: SERVICE,
            f"listener.name.{listener.lower()}.gssapi.sasl.jaas.config": f"{KERBEROS_MODULE} required {options};",
        }

    def client_jaas(self, user: str) -> str:
        """Return a user's sasl.jaas.config."""
        keytab = quote_value(self.kdc.path(user, "keytab"))
        return f'{KERBEROS_MODULE} required useKeyTab=true storeKey=true keyTab={keytab} principal="{user}@{REALM}";'

    def hold(self, user: str) -> Callable[[], None]:
        """Point the environment to the realm, until the returned function has been called for every holder.

        The first holder's `user` becomes the default user.
        """
        with _lock:
            if not self._holders:
                variables = self._variables(user)
                self._replaced = {name: os.environ.get(name) for name in variables}
                os.environ.update(variables)
            self._holders += 1
        return self._release

    def _release(self) -> None:
        with _lock:
            self._holders -= 1
            if not self._holders:
                for name, value in self._replaced.items():
                    if value is None:
                        os.environ.pop(name, None)
                    else:
                        os.environ[name] = value

    def select_user(self, user: str) -> None:
        """Make this the default user, if the realm is held."""
        with _lock:
            if self._holders:
                os.environ.update(self.kdc.variables(user))

    def _variables(self, user: str) -> dict[str, str]:
        option = f"-D{KRB5_PROPERTY}={shlex.quote(self.kdc.config)}"  # Java ignores KRB5_CONFIG.
        java_options = f"{os.environ.get(JAVA_OPTIONS, '')} {option}".strip()
        return {**self.kdc.variables(user), JAVA_OPTIONS: java_options}

    def held_variables(self) -> dict[str, str]:
        """Return the environment variables that `hold` has set."""
        return {name: os.environ[name] for name in self._replaced}
