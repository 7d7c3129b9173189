"""The installed package: its C extension, its optional dependencies and its origin."""
