"""curl and a browser through a real nginx, with its defaults and as docs/operating/proxy.md sets it up."""

import json
import subprocess
import unittest
import urllib.parse

import nginx
from nodes import Nodes, dlog, free_ports, new_certificates
from web import InBrowser, call

LINES = "Accept: application/x-ndjson"
EVENTS = "Accept: text/event-stream"
# What curl ends with if a response is incomplete.
PARTIAL_FILE = 18
FOLLOW = """
    window.values = [], window.breaks = 0, window.source = new EventSource(arguments[0]);
    source.onmessage = (event) => values.push(...JSON.parse(event.data).map((record) => record.value));
    source.onerror = () => breaks++;
"""


def curl(*arguments, stdin=b""):
    command = ["curl", "-sS", "--max-time", "60", *arguments]
    ran = subprocess.run(command, input=stdin, capture_output=True, check=False)
    assert ran.returncode == 0, ran.stderr + ran.stdout
    return ran.stdout


@unittest.skipUnless(nginx.NGINX, nginx.NO_NGINX)
class Proxy(InBrowser):
    @classmethod
    def setUpClass(cls):
        cls.nodes = Nodes(1)
        cls.addClassCleanup(cls.nodes.stop)
        cls.node = cls.nodes.servers

    def stream(self, accept, address):
        """A running curl whose output nobody has read yet."""
        process = subprocess.Popen(["curl", "-sN", "--max-time", "60", "-H", accept, address], stdout=subprocess.PIPE)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def test_a_default_nginx_passes_events_at_once_and_shows_a_cut_export(self):
        dlog(self.node, "topic", "create", "cut")
        records = f"http://{nginx.start(self, nginx.bare(self.node))}/v1/topics/cut/records"
        events = self.stream(EVENTS, records)
        self.assertRegex(events.stdout.readline() + events.stdout.readline(), rb"^id: 0:0,\*@\d+\n\n$")
        curl("--fail-with-body", "-d", "first", records)
        self.assertIn(b'"value":"first"', events.stdout.readline() + events.stdout.readline())
        events.kill()

        # More than all buffers hold, so an export that isn't read stands still.
        dlog(self.node, "produce", "cut", "--compression", "lz4", stdin=(b"x" * 500_000 + b"\n") * 80)
        self.assertEqual(curl("-H", LINES, records).count(b"\n"), 81)
        for signal in "terminate", "kill":
            export, process = self.stream(LINES, records), self.nodes.processes["n1"]
            export.stdout.readline()
            getattr(process, signal)()
            process.wait()
            self.assertLess(export.stdout.read().count(b"\n"), 80)
            self.assertEqual(export.wait(), PARTIAL_FILE, signal)
            self.nodes.start_again("n1")

    def test_the_manuals_nginx_serves_curl_and_the_console_under_a_path(self):
        dlog(self.node, "topic", "create", "lines")
        page = f"http://{nginx.start(self, nginx.of_manual(self.node))}/dlog"
        records = f"{page}/v1/topics/lines/records"
        # Above nginx's default limit.
        lines = [json.dumps({"number": number, "text": "x" * 1000}) for number in range(2000)]
        curl("--fail-with-body", "-X", "POST", "-T", "-", f"{records}?lines", stdin="\n".join(lines).encode())
        self.assertEqual([json.loads(line)["value"] for line in curl("-H", LINES, records).splitlines()], lines)

        for group in "dc-1/pay", ".", "..":
            dlog(self.node, "consume", "lines", "--group", group, "--count", "1")
            name = urllib.parse.quote(group, safe="")
            self.assertEqual(call(f"{page}/v1/group?name={name}")[1]["group"], group)
            self.browser.open("about:blank")
            self.browser.open(f"{page}#/groups/{name}")
            self.browser.expect("Records behind", "1,999")

        without_slash = f"http://{nginx.start(self, nginx.bare(self.node, '/dlog'))}/dlog"
        self.browser.open(without_slash)
        self.browser.expect("must end with a slash")
        self.browser.open(f"{without_slash}/#/topics")
        self.browser.expect("Find a topic")

        def under(host, *headers):
            flags = [word for header in (f"Host: {host}", *headers) for word in ("-H", header)]
            return json.loads(curl(*flags, f"{page}/v1/topics/lines"))

        for host in "dlog", "dlog_n1:7411", "dlog.prod.svc.cluster.local":
            self.assertEqual(under(host)["name"], "lines")
        refusal = under("logs.example.com:8443", "Sec-Fetch-Site: same-origin")
        self.assertIn("--http-origins https://logs.example.com:8443", refusal["detail"])

    def test_a_page_under_the_name_of_a_service_is_refused(self):
        self.browser.open(f"http://{self.node.replace('127.0.0.1', 'neighbour')}/")
        self.browser.expect("neighbour isn't known")
        # As if the page could change its agent, which Firefox allows.
        self.browser.devtools("Emulation.setUserAgentOverride", userAgent="curl/8.5.0")
        self.addCleanup(self.browser.devtools, "Emulation.setUserAgentOverride", userAgent="")
        script = "return (await fetch('v1/topics', {headers: arguments[0]})).status"
        for headers in {}, {"accept-language": ""}, {"sec-fetch-mode": "cors"}:
            self.assertEqual(self.browser.run(script, headers), 403, headers)

    def expect_values(self, *values):
        self.browser.wait(lambda: self.browser.run("return values.length") >= len(values), f"events with {values}")
        self.assertEqual(self.browser.run("return values"), list(values))

    def expect_reconnects(self):
        """Waits until the stream has ended twice, so that the browser has tried again in between."""
        self.browser.run("breaks = 0")
        self.browser.wait(lambda: self.browser.run("return breaks >= 2 || source.readyState == 2"), "it tries again")
        self.assertNotEqual(self.browser.run("return source.readyState"), 2, "the browser has given up")

    def test_an_event_source_goes_on_after_its_node_has_restarted(self):
        dlog(self.node, "topic", "create", "events")
        page = f"http://{nginx.start(self, nginx.of_manual(self.node))}/dlog/"
        self.browser.open(f"{page}v1/health")
        self.browser.run(FOLLOW, "topics/events/records?from=earliest")
        values = []
        for signal in "terminate", "kill", None:
            values.append(f"before {signal}")
            dlog(self.node, "produce", "events", stdin=values[-1].encode())
            self.expect_values(*values)
            if signal:
                getattr(self.nodes.processes["n1"], signal)()
                self.nodes.processes["n1"].wait()
                self.expect_reconnects()
                self.nodes.start_again("n1")

    def test_a_page_of_another_origin_waits_for_a_node_that_starts(self):
        site = f"http://{nginx.start(self, 'server { listen 127.0.0.1:8080; return 404; }')}"
        node, peer, ops, absent = (f"127.0.0.1:{port}" for port in free_ports(4))
        flags = ["--listen", node, "--peer-listen", peer, "--ops-listen", ops, "--http-origins", site]
        flags += ["--initial-cluster", f"n1={peer},n2={absent}"]
        self.start("serve", "--name", "n1", "--data-dir", "n1", *flags)
        patiently = "--retry", "60", "--retry-delay", "1", "--retry-connrefused"
        self.assertIn(b"still starting", curl(*patiently, "-H", EVENTS, f"http://{node}/v1/topics/t/records"))
        self.browser.open(site)
        self.browser.run(FOLLOW, f"http://{node}/v1/topics/t/records?from=earliest")
        self.expect_reconnects()

    def test_with_authentication_both_sides_have_tls(self):
        node, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
        for folder in "certs", "public":
            new_certificates(self.folder / folder, f"n1={peer}")
        settings = "--config", "certs/n1/dlog.toml", "--listen", node, "--ops-listen", "127.0.0.1:0"
        self.start("serve", *settings, until="\nready")
        admin, login = ("--login", self.folder / "certs/admin.login"), self.folder / "shop.login"
        dlog(node, "topic", "create", "t", *admin)
        dlog(node, "user", "create", "shop", "--read", "t", "--write", "t", "--save", login, *admin)
        token = dlog(node, "login", "show", "--token", "--login", login).decode().strip()
        files = {"public.crt": "public/n1/tls.crt", "public.key": "public/n1/tls.key", "dlog-ca.crt": "certs/ca.crt"}
        configuration = nginx.of_manual(node, {name: self.folder / path for name, path in files.items()})
        page = f"https://{nginx.start(self, configuration)}/dlog/"

        self.browser.open(page)
        self.browser.type("[type=file]", str(login))
        self.browser.expect("Log out")
        self.browser.run(FOLLOW, "v1/topics/t/records?from=earliest")
        as_shop = "--cacert", self.folder / "public/ca.crt", "-H", f"Authorization: Bearer {token}"
        curl("--fail-with-body", *as_shop, "-d", "secret", f"{page}v1/topics/t/records")
        self.expect_values("secret")
        refusal = curl(*as_shop, f"http://{nginx.start(self, nginx.bare(node))}/v1/topics")
        self.assertIn(b"also from a proxy", refusal)
