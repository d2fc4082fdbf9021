"""The console and HTTP with authentication on: who may log in, who sees what, and how a login ends."""

import re
import socket
import ssl
import subprocess
import time
import urllib.request

from browser import ENTER
from nodes import DLOG, dlog
from web import InBrowser, call, free_port_base

USERS = {
    "shop": ["--read", "orders*", "--write", "orders"],
    "viewer": ["--role", "viewer"],
    "operator": ["--role", "operator"],
    "anna": ["--role", "admin"],
}


class Closed(InBrowser):
    def setUp(self):
        super().setUp()
        self.port = free_port_base() + 1
        self.page, self.certs = f"https://127.0.0.1:{self.port}/", self.folder / "certs"
        for folder, host in (self.certs, "n1.example.com"), (self.folder / "public", "console.example.com"):
            flags = ["--initial-cluster", f"n1=127.0.0.1:{self.port + 1}", "--host", f"n1={host}"]
            subprocess.run([DLOG, "cert", "new", folder, *flags], cwd=self.folder, capture_output=True, check=True)
        for end in "crt", "key":
            (self.folder / f"public/n1/tls.{end}").rename(self.certs / f"n1/web.{end}")
        self.start("serve", "--config", self.certs / "n1/dlog.toml", until="\nready")
        self.tls = ssl.create_default_context(cafile=self.certs / "ca.crt")
        for topic in "orders", "orders-old", "salaries":
            self.admin("topic", "create", topic)
        self.tokens = {}
        for user, rights in USERS.items():
            self.admin("user", "create", user, *rights, "--save", self.folder / f"{user}.login")
            self.tokens[user] = re.search(r'"(dlog_\w+)"', (self.folder / f"{user}.login").read_text())[1]

    def tearDown(self):
        """Only the login files have the secrets: no data, log or metric does."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port + 2}/metrics", timeout=60) as page:
            (self.folder / "metrics").write_bytes(page.read())
        secrets = "\n".join(token[-49:-6] for token in self.tokens.values())
        found = subprocess.run(["grep", "-rlaF", secrets, self.folder], capture_output=True, text=True, check=False)
        self.assertCountEqual(found.stdout.splitlines(), [str(self.folder / f"{user}.login") for user in USERS])

    def admin(self, *arguments):
        return dlog(f"127.0.0.1:{self.port}", *arguments, "--login", self.certs / "admin.login")

    def ask(self, user, path, body=None):
        headers = {"authorization": f"Bearer {self.tokens[user]}"} if user else {}
        return call(f"{self.page}v1/{path}", body, headers=headers, tls=self.tls)

    def revoke(self, user):
        self.admin("token", "revoke", self.tokens[user].split("_")[1])

    def test_calls_have_the_rights_of_their_token_alone(self):
        record, viewers = {"value": "v"}, "viewer operator"
        for path, body, allowed in [
            *((path, None, viewers) for path in ("health", "status", "nodes", "nodes/n1", "moves", "racks", "recent")),
            *((path, None, viewers) for path in ("topics?recent", "topics/salaries", "topics/salaries/partitions")),
            ("topics/salaries/tier", None, viewers),
            ("groups?topic=salaries", None, viewers),
            ("groups?topic=orders", None, f"shop {viewers}"),
            ("topics/orders/records", record, "shop"),
            ("topics/orders/records", None, "shop"),
            ("topics/orders-old/records", record, ""),
            ("topics/orders-old/records?partition=0&producer=999&sequence=0", record, ""),
            ("topics/salaries/records?from=latest", None, ""),
            ("topics/salaries/records", record, ""),
            ("topics/salaries/records/0/0", None, ""),
            ("nodes/n1/undrain", {}, "operator"),
            ("group/seek?name=pay&topic=salaries&to=latest", {}, ""),
            ("topics?dry_run", {"name": "new"}, ""),
        ]:
            # The admin asks first: its cached responses must not reach the others.
            found = {user: self.ask(user, path, body)[0] for user in (*reversed(USERS), None)}
            wanted = {user: 200 if user in allowed else 403 for user in USERS}
            self.assertEqual(found, {**wanted, "anna": 200, None: 401}, path)
        self.assertEqual([row["topic"] for row in self.ask("shop", "partitions")[1]], ["orders", "orders-old"])
        self.assertEqual(self.ask("shop", "topics/nosuch/records")[0], 403, "not even whether it exists")
        self.assertEqual(self.ask("viewer", "health")[0], 200)
        self.revoke("viewer")
        self.assertEqual(self.ask("viewer", "health")[0], 401)

        with socket.create_connection(("127.0.0.1", self.port), 60) as plain:
            # Under the name of web.crt, which another CA has signed.
            public = ssl.create_default_context(cafile=self.folder / "public/ca.crt")
            with public.wrap_socket(plain, server_hostname="console.example.com") as stream:
                head = f"Accept: text/event-stream\r\nAuthorization: Bearer {self.tokens['shop']}"
                stream.sendall(f"GET /v1/topics/orders/records HTTP/1.0\r\n{head}\r\n\r\n".encode())
                self.assertIn(b" 200 ", stream.recv(100))
                self.revoke("shop")
                self.assertIn(b'"unauthenticated"', b"".join(iter(lambda: stream.recv(4096), b"")))

        pem = re.findall(r"-----BEGIN .*?-----END [A-Z ]+-----", (self.certs / "admin.login").read_text(), re.S)
        (self.folder / "admin.pem").write_text(
            "\n".join(part for part in pem if part not in (self.certs / "ca.crt").read_text())
        )
        self.tls.load_cert_chain(self.folder / "admin.pem")
        self.assertIn("a certificate is no login", self.ask(None, "health")[1]["detail"])
        self.page = self.page.replace("https", "http")
        self.assertIn("dlog token revoke", self.ask("anna", "health")[1]["detail"])
        self.assertIn("https://", self.ask(None, "health")[1]["detail"])

    def offered(self, page, *parts):
        self.browser.open(f"{self.page}#/{page}")
        self.browser.expect(*parts)
        return set(self.browser.run("return [...document.querySelectorAll('a, button')].map(one => one.innerText)"))

    def test_each_role_sees_its_part_until_its_token_is_revoked(self):
        browser = self.browser
        self.ask("anna", "topics/orders/records", {"value": "first"})
        for group in "shop.till", "billing":
            self.admin("consume", "orders", "--group", group)
        self.see(self.page, "login", "Paste a token")
        browser.type("[type=file]", str(self.certs / "admin.login"))
        browser.expect("This login is a certificate")
        viewer = {"Overview", "Nodes", "salaries", "billing"}
        everything = viewer | {"Drain", "New topic", "Records", "Send a record", "Users"}
        for user, wanted in (
            ("viewer", viewer),
            ("operator", viewer | {"Drain"}),
            ("anna", everything),
            ("shop", {"Records", "Send a record"}),
        ):
            browser.type("[name=token]", self.tokens[user] + ENTER)
            browser.expect("Log out")
            self.offered("users", "read topic" if user == "anna" else "Not allowed")
            if user == "anna":
                browser.look("users")
            may_delete = "Delete" in self.offered("groups/shop.till", "orders / 0")
            self.assertEqual(may_delete, user in ("anna", "shop"), user)
            found = self.offered("topics", "orders-old") | self.offered("groups", "shop.till")
            found |= self.offered("nodes", "Not allowed" if user == "shop" else "Free disk")
            self.assertEqual((found | self.offered("topics/orders", "Settings")) & everything, wanted, user)
            browser.press("Log out")
            browser.expect("Paste a token")
            self.assertEqual([one for one in browser.ask("GET", "/cookie") if "Host" in one["name"]], [])

        browser.type("[type=file]", str(self.folder / "shop.login"))
        browser.press("Live")
        self.ask("anna", "topics/orders/records", {"value": "second"})
        browser.expect("second")
        browser.look("user")
        (cookie,) = (one for one in browser.ask("GET", "/cookie") if one["name"].startswith("__Host-dlog-"))
        self.assertEqual([cookie["httpOnly"], cookie["secure"], cookie["sameSite"]], [True, True, "Strict"])
        kept = browser.run(
            "return JSON.stringify([document.cookie, localStorage, sessionStorage, location, performance.getEntries()])"
        )
        self.assertIn('"nextHopProtocol":"h2"', kept)
        self.revoke("shop")
        revoked_at = time.monotonic()
        browser.expect("Paste a token")
        print(f"back at the login {time.monotonic() - revoked_at:.1f} s after the revocation")
        self.assertNotIn("second", browser.text())
        for token in self.tokens.values():
            self.assertNotIn(token.split("_")[2], kept + (self.folder / "serve.log").read_text())

    def test_dlog_console_serves_an_admin_and_nobody_else(self):
        link = self.start("console", "--port", "0", "--login", self.certs / "admin.login", until="Ctrl-C").split()[0]
        self.page = link.split("#")[0]
        self.assertEqual([self.ask(user, "topics")[0] for user in (None, "anna")], [401, 401])
        self.see(self.page, "without-link", "the link that dlog console has printed")
        self.browser.open(link)
        self.browser.expect("All is well", "salaries")
        self.assertNotIn("secret", self.browser.ask("GET", "/url"))
        self.assertIn("New topic", self.offered("topics", "Find a topic"))
