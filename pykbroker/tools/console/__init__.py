"""The web console: a single-page application (`page/`) and its JSON API. docs/tools/console.md describes its use.

listener.py opens the port, and imports the rest on the first connection, so the console does not slow down the startup
of `pykbroker dev`. server.py checks access and serves the files. routes.py maps API paths to their handlers.
"""
