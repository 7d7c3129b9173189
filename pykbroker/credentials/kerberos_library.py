"""The boundary of the extra `kerberos`. Call `load_library` before importing a module whose name begins with gssapi_."""

from __future__ import annotations

import os

from pykbroker.base.installation.install_commands import extra_install_command
from pykbroker.config.kerberos import MECHANISM
from pykbroker.errors import ConfigError

CONFIG_FILE = "pykbroker.krb5.conf"
BUILD_PACKAGES = (
    "gcc, python3-dev and libkrb5-dev (Debian, Ubuntu) or gcc, python3-devel and krb5-devel (Fedora, RHEL)"
)


def missing_library() -> str | None:
    """Return what to install if the gssapi package cannot be imported."""
    try:
        import gssapi  # noqa: F401, PLC0415
    except (ImportError, OSError):  # On Windows, a missing Kerberos installation raises OSError.
        return (
            f"Kerberos needs another package: {extra_install_command('kerberos')}; on Linux, first install"
            f" {BUILD_PACKAGES}"
        )
    return None


def load_library(setting: str, config_file: str | None) -> None:
    """Import the library, and make it read this krb5.conf. Raise ConfigError for `setting` if it is not installed.

    The library takes the path only from the environment, so it applies to the whole process.
    """
    if (fix := missing_library()) is not None:
        raise ConfigError(setting, MECHANISM, fix)
    if config_file and os.environ.get("KRB5_CONFIG") != config_file:
        require_readable(CONFIG_FILE, config_file, config_file)  # The library would ignore a missing file.
        os.environ["KRB5_CONFIG"] = config_file


def require_readable(setting: str, value: str, path: str) -> None:
    """Raise ConfigError if the file cannot be read."""
    try:
        with open(path, "rb"):
            pass
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise ConfigError(setting, value, f"cannot read {path}: {reason}") from None
