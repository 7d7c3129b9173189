"""Actions on the console's page, and waits for its texts."""

from __future__ import annotations

import json

from tests.support.chromium import Page


def texts(selector: str) -> str:
    return f"[...document.querySelectorAll({selector!r})].map((each) => each.textContent)"


def wait_for_texts(page: Page, selector: str, *expected: str) -> None:
    page.wait(f"JSON.stringify({texts(selector)}) === JSON.stringify({json.dumps(expected)})")


def wait_for_text(page: Page, selector: str, text: str) -> None:
    page.wait(f"{texts(selector)}.join().includes({text!r})")


def enter(page: Page, selector: str, text: str) -> None:
    page.run(f"document.querySelector({selector!r}).select()")
    page.type(text)
    page.press("Enter", "\r")


def click(page: Page, title: str) -> None:
    button = f"[...document.querySelectorAll('button')].find((each) => each.innerText === {title!r})"
    page.wait(button)
    page.run(f"{button}.click()")
