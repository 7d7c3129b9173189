"""Change the cluster at a chosen moment of a command."""

from __future__ import annotations


def before_first_call(monkeypatch, owner, name, action):
    original = getattr(owner, name)

    def replacement(*arguments, **options):
        monkeypatch.setattr(owner, name, original)
        action()
        return original(*arguments, **options)

    monkeypatch.setattr(owner, name, replacement)
