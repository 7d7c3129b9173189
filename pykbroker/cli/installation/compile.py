"""`pykbroker compile`: build the C extension if `pip install` could not."""

from __future__ import annotations

import os

from pykbroker.base.installation import compiling
from pykbroker.cli.common.command_tree import command
from pykbroker.errors import ExitCode, StartError


@command("pykbroker compile")
def compile() -> None:
    """Build the C extension that validates records.

    `pip install` builds it if there is a C compiler. Run this command if `pykbroker version` says "plain Python", after
    installing a compiler. The extension greatly reduces the CPU time that a broker needs for small records.
    """
    if compiling.extension_path(compiling.PACKAGE).exists():
        print("The C extension is already built.")
        return
    reason = compiling.why_unavailable()
    if reason is not None:
        raise StartError(f"cannot build the C extension: {reason}", ExitCode.UNAVAILABLE)
    if not os.access(compiling.PACKAGE, os.W_OK):
        raise StartError(
            f"cannot build the C extension: {compiling.PACKAGE} is not writable; run this command as the user who"
            " installed pykbroker, or install it into your own virtual environment",
            ExitCode.NOPERM,
        )
    print(f"Installing Cython into a temporary directory and building the extension in {compiling.PACKAGE}.")
    try:
        compiling.compile_in_temporary_environment()
    except (compiling.BuildError, OSError) as error:
        raise StartError(
            f"cannot build the C extension, so pykbroker remains plain Python: {error}", ExitCode.UNAVAILABLE
        ) from None
    print("Done. Restart running brokers to use the extension.")
