"""A private MIT Kerberos KDC on loopback, with its database, keytabs and ticket caches in one directory.

Its programs get their configuration only from that directory, so they never read or change the user's own.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping

from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.unpatched import socket

HOST = "127.0.0.1"
PROGRAMS = ("krb5kdc", "kdb5_util", "kadmin.local", "kinit")
HOMEBREW = ("/opt/homebrew/opt/krb5", "/usr/local/opt/krb5")
PROGRAM_DIRS = ("/usr/sbin", *(f"{prefix}/{each}" for prefix in HOMEBREW for each in ("sbin", "bin")))
PACKAGES = (
    "krb5-kdc, krb5-admin-server and krb5-user (Debian, Ubuntu), krb5-server and krb5-workstation (Fedora, RHEL),"
    " or krb5 (Homebrew)"
)
PROGRAM_TIMEOUT_S = 120
START_ATTEMPTS = 3  # Another process can take the port before the KDC binds it.

CONFIG = """\
[libdefaults]
  default_realm = {realm}
  dns_lookup_kdc = false
  dns_lookup_realm = false
  dns_canonicalize_hostname = false
  qualify_shortname = ""
  rdns = false
  udp_preference_limit = 1
  ticket_lifetime = {lifetime_s}s
[realms]
  {realm} = {{
    kdc = {address}
  }}
"""
KDC_CONFIG = """\
[realms]
  {realm} = {{
    kdc_listen = {address}
    kdc_tcp_listen = {address}
    database_name = {folder}/principals
    key_stash_file = {folder}/stash
    max_life = {lifetime_s}s
    supported_enctypes = aes256-cts-hmac-sha1-96:normal
  }}
[logging]
  default = FILE:{folder}/kdc.log
"""
SUPERVISOR = """\
"$1" -n 2>&1 &
exec >/dev/null 2>&1
read -r command
kill $! && wait
[ "$command" = keep ] || rm -rf -- "$2"
"""
"""A shell script that stops the KDC and removes its directory when its input ends, even if this process was killed."""


def find_programs() -> dict[str, str]:
    """Return the paths of the KDC's programs, or raise a StartError that says what to install."""
    search = os.pathsep.join((os.environ.get("PATH", ""), *PROGRAM_DIRS))
    found = {name: path for name in PROGRAMS if (path := shutil.which(name, path=search))}
    if missing := [name for name in PROGRAMS if name not in found]:
        message = f"a private Kerberos KDC needs MIT's {', '.join(missing)}: install {PACKAGES}"
        raise StartError(message, ExitCode.UNAVAILABLE)
    return found


class Kdc:
    """A running KDC with an empty realm. The constructor and the methods raise StartError.

    Args:
        lifetime_s: The lifetime of its tickets.

    Attributes:
        config: The path of the krb5.conf for its clients and services.
    """

    def __init__(self, realm: str, lifetime_s: int = 365 * 86400) -> None:
        self._programs = find_programs()
        self.realm = realm
        self._lifetime_s = lifetime_s
        self.folder = tempfile.mkdtemp(prefix="pykbroker-kdc-")
        self.config = self.path("krb5", "conf")
        self._supervisor: subprocess.Popen[str] | None = None
        try:
            self._configure()
            self._run("kdb5_util", "create", "-s", "-W", "-P", os.urandom(16).hex())
            self._start()
        except BaseException:
            self.close()
            raise

    def path(self, name: str, suffix: str) -> str:
        """Return the path of a principal's file, such as its "keytab" or its ticket "cache"."""
        return os.path.join(self.folder, f"{name.replace('/', '+')}.{suffix}")

    def _configure(self) -> None:
        with socket.socket() as probe:
            probe.bind((HOST, 0))
            address = f"{HOST}:{probe.getsockname()[1]}"
        values = {
            "realm": self.realm,
            "address": address,
            "folder": self.folder,
            "lifetime_s": self._lifetime_s,
        }
        for path, template in ((self.config, CONFIG), (self.path("kdc", "conf"), KDC_CONFIG)):
            with open(path, "w", encoding="utf-8") as file:
                file.write(template.format_map(values))

    def _environment(self) -> dict[str, str]:
        own = {name: value for name, value in os.environ.items() if not name.startswith("KRB5")}
        return own | {
            "KRB5_CONFIG": self.config,
            "KRB5_KDC_PROFILE": self.path("kdc", "conf"),
            "KRB5CCNAME": "MEMORY:",
            "KRB5RCACHEDIR": self.folder,
            "LC_ALL": "C",
        }

    def _start(self) -> None:
        for _ in range(START_ATTEMPTS):
            supervisor = self._supervisor = subprocess.Popen(
                ["/bin/sh", "-c", SUPERVISOR, "sh", self._programs["krb5kdc"], self.folder],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                env=self._environment(),
                start_new_session=True,  # Ctrl-C must not stop it before its clients.
            )
            assert supervisor.stdout is not None
            line = ""
            for line in supervisor.stdout:
                if "starting..." in line:
                    return
            self._end_supervisor("keep")
            self._configure()
        raise StartError(
            f"krb5kdc did not start: {line.strip() or self._last_log_line()}", ExitCode.UNAVAILABLE
        )

    def _last_log_line(self) -> str:
        with open(self.path("kdc", "log"), encoding="utf-8", errors="replace") as file:
            return file.read().strip().rpartition("\n")[2]

    def _run(self, program: str, *arguments: str) -> None:
        try:
            done = subprocess.run(
                [self._programs[program], *arguments],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                env=self._environment(),
                timeout=PROGRAM_TIMEOUT_S,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            reason = error.strerror if isinstance(error, OSError) else "it timed out"
            raise StartError(f"{program} failed: {reason}", ExitCode.UNAVAILABLE) from None
        if done.returncode:
            raise StartError(f"{program} failed: {' '.join(done.stderr.split())}", ExitCode.UNAVAILABLE)

    def admin(self, *command: str) -> None:
        """Run a command of kadmin, such as `ktadd`."""
        self._run("kadmin.local", *command)

    def add_service(self, keytab: str, *principals: str) -> str:
        """Create principals with random keys, and return the path of the keytab of this name, which has all of them."""
        for principal in principals:
            self.admin("addprinc", "-randkey", principal)
        self.admin("ktadd", "-norandkey", "-k", self.path(keytab, "keytab"), *principals)
        return self.path(keytab, "keytab")

    def add_user(self, name: str, password: str) -> None:
        """Create a principal or change its password, and give it a keytab and a ticket cache with a ticket."""
        keytab = self.path(name, "keytab")
        self.admin("cpw" if os.path.exists(keytab) else "addprinc", "-pw", password, name)
        self.admin("ktadd", "-norandkey", "-k", keytab, name)
        self._run("kinit", "-k", "-t", keytab, "-c", f"FILE:{self.path(name, 'cache')}", name)

    def variables(self, user: str) -> Mapping[str, str]:
        """Return the environment variables with which the Kerberos library uses this realm, as a user."""
        return {
            "KRB5_CONFIG": self.config,
            "KRB5CCNAME": f"FILE:{self.path(user, 'cache')}",
            "KRB5_CLIENT_KTNAME": f"FILE:{self.path(user, 'keytab')}",
            "KRB5RCACHEDIR": self.folder,
        }

    def _end_supervisor(self, command: str) -> None:
        supervisor, self._supervisor = self._supervisor, None
        if supervisor is not None:
            supervisor.communicate(f"{command}\n")

    def stop(self) -> None:
        """Stop the KDC and keep its files."""
        self._end_supervisor("keep")

    def close(self) -> None:
        """Stop the KDC and remove its files."""
        self.stop()
        shutil.rmtree(self.folder, ignore_errors=True)
