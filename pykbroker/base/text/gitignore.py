"""The .gitignore of a data directory."""

GITIGNORE = ".gitignore"
GITIGNORE_TEXT = b"""\
# Created by pykbroker. A running broker loses records if Git replaces its files.
# To commit this directory, stop the broker and delete this file.
*
"""
