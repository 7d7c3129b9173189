"""`pykbroker settings --from-environment`: print the KAFKA_* environment variables as a server.properties file."""

from __future__ import annotations

import os

from pykbroker.config.broker import base_setting
from pykbroker.config.loading import environ_layers, load, merge
from pykbroker.config.property_lines import escaped_line
from pykbroker.config.setting import HIDDEN


def print_file(show_passwords: bool) -> int:
    """Print the file, then validate the settings as startup would."""
    defaults, given, skipped = environ_layers(os.environ)
    values, origins = merge([defaults, given])
    for name in sorted(origins.keys() & values.keys()):
        setting = base_setting(name)
        is_secret = setting is None or setting.sensitive  # an unknown setting may be a password
        value = HIDDEN if is_secret and values[name] and not show_passwords else values[name]
        print(f"# {origins[name]}\n{escaped_line(name, value, origins[name])}")
    if skipped:
        print(f"# not settings: {', '.join(skipped)}")
    if not origins:
        print("# no KAFKA_* environment variable names a setting")
    load(environ=os.environ)
    return 0
