"""A real browser, driven by the protocol of browsers' drivers (W3C WebDriver) with nothing but Python's own library."""

import base64
import importlib.metadata
import json
import os
import re
import shutil
import subprocess
import time
import urllib.request
from pathlib import Path

from nodes import free_ports

DRIVER = shutil.which("chromedriver")
# Key under which an element's reference stands.
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
WITHIN = 60
TAB, ENTER, ESCAPE = "\ue004", "\ue007", "\ue00c"
PICTURES = Path(os.environ["DLOG_PICTURES"])
AXE = next(file for file in importlib.metadata.files("axe-playwright-python") if file.name == "axe.min.js").read_text()


class Browser:
    """Chromium without a window."""

    def __init__(self):
        (port,) = free_ports(1)
        self.process = subprocess.Popen(
            [DRIVER, f"--port={port}"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        self.base = f"http://127.0.0.1:{port}"
        self.wait(lambda: self.ask("GET", "/status")["ready"], "the driver is ready")
        arguments = ["--headless=new", "--no-sandbox", "--disable-gpu", "--window-size=1280,900"]
        # Two foreign names lead to this machine, as after DNS rebinding, and no other leads anywhere.
        foreign = "MAP evil.example 127.0.0.1, MAP neighbour 127.0.0.1"
        arguments += [f"--host-resolver-rules={foreign}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
        arguments += ["--no-proxy-server", "--hide-scrollbars"]
        options = {"goog:chromeOptions": {"args": arguments}, "goog:loggingPrefs": {"browser": "ALL"}}
        wanted = {"capabilities": {"alwaysMatch": {**options, "acceptInsecureCerts": True}}}
        self.base += f"/session/{self.ask('POST', '/session', wanted)['sessionId']}"

    def ask(self, method, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.base + path, data, {"content-type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=WITHIN) as answer:
            return json.load(answer)["value"]

    def wait(self, look, what):
        """Looks again and again until there is something."""
        until = time.monotonic() + WITHIN
        last = None
        while time.monotonic() < until:
            try:
                if found := look():
                    return found
            except OSError as error:
                last = error
            time.sleep(0.1)
        raise AssertionError(f"{what}: not within {WITHIN} s; {last or self.text()}")

    def open(self, address):
        self.ask("POST", "/url", {"url": address})

    def run(self, script, *arguments):
        return self.ask("POST", "/execute/sync", {"script": script, "args": arguments})

    def text(self):
        return self.run("return document.body.innerText")

    def expect(self, *parts):
        """Waits until the page shows all of these."""
        self.wait(lambda: all(part in self.text() for part in parts), f"the page shows {parts}")

    def find(self, selector):
        look = {"using": "css selector", "value": selector}
        return self.wait(lambda: self.ask("POST", "/element", look)[ELEMENT], f"there is {selector}")

    def click(self, selector):
        self.ask("POST", f"/element/{self.find(selector)}/click", {})

    def type(self, selector, text):
        self.ask("POST", f"/element/{self.find(selector)}/value", {"text": text})

    def press(self, label):
        """Clicks the last link or button with this text."""
        look = {"using": "xpath", "value": f"(//a|//button)[normalize-space()='{label}'][last()]"}
        element = self.wait(lambda: self.ask("POST", "/element", look)[ELEMENT], f"there is {label}")
        self.ask("POST", f"/element/{element}/click", {})

    def keys(self, text):
        """Types into whatever has the focus."""
        strokes = [{"type": kind, "value": key} for key in text for kind in ("keyDown", "keyUp")]
        self.ask("POST", "/actions", {"actions": [{"type": "key", "id": "keys", "actions": strokes}]})

    def count(self, selector):
        return self.run("return document.querySelectorAll(arguments[0]).length", selector)

    def log(self):
        """What the browser has complained of since the last call."""
        return [
            entry["message"]
            for entry in self.ask("POST", "/se/log", {"type": "browser"})
            if entry["level"] in ("WARNING", "SEVERE")
        ]

    def devtools(self, command, **parameters):
        return self.ask("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def look(self, name):
        """Saves pictures of the page. It must not scroll sideways, and axe must find nothing."""
        PICTURES.mkdir(parents=True, exist_ok=True)
        assert not re.search(r"NaN|undefined|\[object", self.text()), self.text()
        if self.run("return typeof axe") == "undefined":
            self.run(AXE)
        for kind, width, scheme in ("phone", 390, "light"), ("dark", 1280, "dark"), ("light", 1280, "light"):
            self.devtools(
                "Emulation.setDeviceMetricsOverride", width=width, height=800, deviceScaleFactor=1, mobile=False
            )
            self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
            picture = self.devtools("Page.captureScreenshot", optimizeForSpeed=True)["data"]
            (PICTURES / f"{name}-{kind}.png").write_bytes(base64.b64decode(picture))
            assert self.run("return document.documentElement.scrollWidth") <= width, f"{name}, {kind}: too wide"
            if kind != "phone":
                # Only colours differ in the dark.
                rules = {"runOnly": ["color-contrast", "link-in-text-block"]} if kind == "dark" else {}
                script = "return (await axe.run(arguments[0])).violations.map(one => [one.help, one.nodes[0].html])"
                found = self.run(script, {**rules, "resultTypes": ["violations"]})
                assert not found, f"{name}, {kind}: {found}"

    def close(self):
        try:
            self.ask("DELETE", "")
        finally:
            self.process.terminate()
            self.process.wait()
