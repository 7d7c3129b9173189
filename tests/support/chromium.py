"""Drive a headless Chromium through the DevTools protocol over pipes, without a driver package."""

from __future__ import annotations

import base64
import json
import os
import shutil
import signal
from pathlib import Path
from typing import Any

from tests.support.waiting import eventually

PATH = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
FLAGS = [
    "--headless",
    "--hide-scrollbars",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-extensions",
    "--disable-dev-shm-usage",
    "--remote-debugging-pipe",
]


class Page:
    """One browser tab. `errors` collects script exceptions, console messages and security violations."""

    def __init__(self, folder: Path, *flags: str) -> None:
        assert PATH is not None
        is_root = os.geteuid() == 0  # Chromium runs as root only without its sandbox.
        browser_reads, self._write = os.pipe()
        self._read, browser_writes = os.pipe()

        given = [
            *FLAGS,
            *flags,
            *(["--no-sandbox"] if is_root else []),
            f"--user-data-dir={folder}",
            "about:blank",
        ]
        self._pid = os.posix_spawn(
            PATH,
            [PATH, *given],
            os.environ,
            file_actions=[  # Chromium reads from descriptor 3 and writes to 4.
                (os.POSIX_SPAWN_DUP2, browser_reads, 3),
                (os.POSIX_SPAWN_DUP2, browser_writes, 4),
                (os.POSIX_SPAWN_OPEN, 2, os.devnull, os.O_WRONLY, 0),
            ],
        )
        os.close(browser_reads)
        os.close(browser_writes)
        self._buffer = b""
        self._number = 0
        self._session: str | None = None
        self.errors: list[str] = []
        target = next(
            each for each in self._call("Target.getTargets")["targetInfos"] if each["type"] == "page"
        )
        to = {"targetId": target["targetId"], "flatten": True}
        self._session = self._call("Target.attachToTarget", **to)["sessionId"]
        for domain in ("Page", "Runtime", "Log"):
            self._call(f"{domain}.enable")

    def _call(self, method: str, **values: Any) -> Any:
        self._number += 1
        message = {"id": self._number, "method": method, "params": values}
        if self._session is not None:
            message["sessionId"] = self._session
        os.write(self._write, json.dumps(message).encode() + b"\0")
        while True:
            response = self._read_message()
            if response.get("id") == self._number:
                assert "error" not in response, f"{method}: {response['error']}"
                return response["result"]
            self._record_event(response.get("method"), response.get("params"))

    def _record_event(self, event: str | None, params: Any) -> None:
        # The page handles HTTP error statuses itself.
        is_violation = event == "Log.entryAdded" and params["entry"]["source"] != "network"
        if is_violation or event in ("Runtime.exceptionThrown", "Runtime.consoleAPICalled"):
            self.errors.append(json.dumps(params))

    def _read_message(self) -> Any:
        while b"\0" not in self._buffer:
            data = os.read(self._read, 1024 * 1024)
            assert data, "Chromium has exited"
            self._buffer += data
        message, _, self._buffer = self._buffer.partition(b"\0")
        return json.loads(message)

    def open(self, url: str) -> None:
        self._call("Page.navigate", url=url)

    def run(self, script: str) -> Any:
        """Evaluate a JavaScript expression and return its value, awaiting it if it is a promise."""
        done = self._call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in done, done["exceptionDetails"]
        return done["result"].get("value")

    def wait(self, condition: str) -> None:
        """Wait until a JavaScript expression is true."""
        eventually(
            lambda: self.run(f"Boolean({condition})"),
            what=lambda: f"{condition}: {self.run('document.body.innerText')}",
        )

    def press(self, key: str, text: str = "") -> None:
        """Press and release a key. `text` is the character that it inserts."""
        self._call("Input.dispatchKeyEvent", type="keyDown", key=key, text=text)
        self._call("Input.dispatchKeyEvent", type="keyUp", key=key)

    def click_at(self, x: float, y: float, count: int = 1) -> None:
        """Click with the mouse. `count` is 2 for the second click of a double click."""
        for kind in ("mousePressed", "mouseReleased"):
            self._call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=count)

    def emulate_time_zone(self, name: str) -> None:
        """Emulate an IANA time zone. An empty name restores that of the machine."""
        self._call("Emulation.setTimezoneOverride", timezoneId=name)

    def type(self, text: str) -> None:
        """Insert text at the focus, replacing the selection."""
        self._call("Input.insertText", text=text)

    def emulate_screen(self, width: int, height: int, is_dark: bool = False) -> None:
        """Emulate a screen size and a colour scheme."""
        self._call(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=1,
            mobile=False,
        )
        chosen = {"name": "prefers-color-scheme", "value": "dark" if is_dark else "light"}
        self._call("Emulation.setEmulatedMedia", features=[chosen])

    def screenshot(self) -> bytes:
        """Return a PNG of the viewport."""
        return base64.b64decode(self._call("Page.captureScreenshot", format="png")["data"])

    def close(self) -> None:
        os.close(self._write)
        os.close(self._read)
        os.kill(self._pid, signal.SIGTERM)
        os.waitpid(self._pid, 0)
