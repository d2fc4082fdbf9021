"""What the tests of the console share: one browser, requests without it, and processes that end with their test."""

import atexit
import contextlib
import functools
import json
import os
import random
import socket
import subprocess
import tempfile
import unittest
import urllib.error
import urllib.request
from pathlib import Path

from browser import DRIVER, Browser
from nodes import DLOG


def free_port_base():
    """A port with 23 free ones after it, below those that the system gives out."""
    while True:
        base = random.randrange(10000, 19000)
        with contextlib.suppress(OSError):
            for port in range(base + 1, base + 24):
                socket.create_server(("127.0.0.1", port)).close()
            return base


def call(address, body=None, method=None, headers=(), tls=None):
    """The status and the JSON of an answer."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(
        address, data, {"content-type": "application/json", **dict(headers)}, method=method
    )
    try:
        answer = urllib.request.urlopen(request, timeout=60, context=tls)
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        return answer.status, json.load(answer)


@functools.cache
def the_browser():
    browser = Browser()
    atexit.register(browser.close)
    return browser


@unittest.skipUnless(DRIVER, "there is no chromedriver (Debian and Ubuntu have it in the package chromium-driver)")
class InBrowser(unittest.TestCase):
    def setUp(self):
        self.browser = the_browser()
        self.browser.open("about:blank")
        self.browser.log()
        folder = tempfile.TemporaryDirectory(prefix="dlog-console.")
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def start(self, *arguments, until=""):
        """Starts a verb that goes on running, and waits until it has printed something. Returns all that it has."""
        log = self.folder / f"{arguments[0]}.log"
        environment = {
            name: value for name, value in os.environ.items() if not name.startswith("DLOG_") or "CONSOLE" in name
        }
        with open(log, "wb") as out:
            process = subprocess.Popen([DLOG, *arguments], stdout=out, stderr=out, cwd=self.folder, env=environment)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.browser.wait(lambda: until in log.read_text() or process.poll() is not None, f"dlog says {until}")
        self.assertIsNone(process.poll(), log.read_text())
        return log.read_text()

    def post(self, address, body):
        status, answer = call(address, body)
        self.assertIn(status, (200, 201), answer)

    def see(self, address, name, *parts):
        self.browser.open(address)
        self.browser.expect(*parts)
        self.browser.look(name)

    def rows(self):
        """The text of each cell of the page's tables."""
        script = (
            "return [...document.querySelectorAll('tbody tr')].map(row => [...row.cells].map(one => one.innerText))"
        )
        return [[cell.strip() for cell in row] for row in self.browser.run(script)]
