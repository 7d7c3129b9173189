"""The commands about the installed package: its version, its manual and its C extension."""
