"""The console in a real browser: a new user, an operator during an outage, and records that contain code."""

import base64
import http.server
import json
import random
import signal
import subprocess
import threading
import urllib.request

from browser import ENTER, ESCAPE, TAB
from nodes import DLOG, Nodes, dlog, until
from web import InBrowser, call, free_port_base

# Each would set `ran` if it were taken for HTML or a script.
HOSTILE = [
    "<script>ran = 1</script>",
    "<img src=x onerror='ran = 1'>",
    "javascript:ran=1",
    '{"a":"</pre><svg onload=ran=1>"}',
    "gnp.\u202eexe \u0000 end",
]


class Tour(InBrowser):
    def test_a_newcomer_makes_a_topic_and_sees_records_arrive(self):
        browser = self.browser
        said = self.start("dev", "--port-base", str(free_port_base()), "--data-dir", "data", until="Ctrl-C")
        page = next(word for word in said.split() if word.startswith("http://"))
        self.see(page, "empty-overview", "All is well", "3 of 3", "No topic yet")
        self.see(f"{page}#/groups", "empty-groups", "Nobody reads as a group yet")
        self.see(f"{page}#/topics", "empty-topics", "No topic yet")
        browser.press("New topic")
        browser.type("input[name=name]", "greetings")
        browser.press("Create topic")
        browser.expect("No record yet")
        browser.look("empty-records")
        browser.press("Live")
        browser.press("Send a record")
        browser.type("textarea", "from the page")
        browser.look("send")
        browser.press("Send")
        browser.expect("on the disks of a majority", "from the page")
        browser.click("button.record")
        self.post(f"{page}v1/topics/greetings/records", {"value": "from somewhere else"})
        browser.expect("from somewhere else", "Send again")
        self.assertIn("from the page", browser.run("return document.activeElement.innerText"), "the focus stays")
        self.post(f"{page}v1/topics/greetings/records", [{"json": number} for number in range(1000)])
        browser.expect("has jumped over", "0 / 1001")

        # The same by keys alone.
        browser.keys("?")
        browser.expect("Close a dialog")
        browser.keys(ESCAPE + "2")
        browser.expect("Find a topic")
        browser.keys(TAB + ENTER + "typed" + ENTER)
        browser.expect("No record yet")
        browser.keys(TAB + ENTER + "needle" + TAB + "ada" + ENTER)
        browser.expect("1 record.")
        browser.keys("/eed" + ENTER)
        browser.expect("Found 1 in all 1 record", "needle")
        browser.keys(TAB * 7 + ENTER)
        browser.expect("Send again")
        self.assertEqual(browser.log(), [])
        asked = browser.run("return performance.getEntriesByType('resource').map(entry => entry.name)")
        self.assertEqual({address[: len(page)] for address in asked}, {page}, "no request leaves the host")

    def test_a_tiered_topic_shows_where_its_records_are(self):
        flags = "--port-base", str(free_port_base()), "--data-dir", "data", "--tier", (self.folder / "store").as_uri()
        (self.folder / "store").mkdir()
        page = next(word for word in self.start("dev", *flags, until="Ctrl-C").split() if word.startswith("http://"))
        config = {"remote.storage.enable": True, "segment.bytes": "64KiB", "local.retention.bytes": "128KiB"}
        self.post(f"{page}v1/topics", {"name": "old", "partitions": 2, "config": config})
        for _ in range(10):
            self.post(f"{page}v1/topics/old/records?partition=0", [{"value": "x" * 1000}] * 100)
        self.browser.wait(lambda: call(f"{page}v1/topics/old/tier")[1][0]["local_start"], "a local segment is dropped")
        self.see(f"{page}#/topics/old/partitions", "tiered", "Tiered storage", "0 – ", " – 999", "none")
        self.assertEqual(self.browser.log(), [])

    def test_keys_are_listed_live_and_an_edit_overwrites_nothing_unseen(self):
        browser, nodes = self.browser, Nodes(1)
        self.addCleanup(nodes.stop)

        def kv(verb, *arguments):
            return dlog(nodes.servers, "kv", verb, "flags", *arguments).decode()

        kv("create", "--partitions", "2")
        browser.open(f"http://{nodes.servers}/#/topics/flags/records")
        browser.press("Keys")
        browser.expect("This table has no keys")
        browser.press("Add a key")
        browser.type("input[name=key]", "shop/theme")
        browser.type("textarea", "dark")
        browser.press("Save")
        kv("put", "mail/footer", HOSTILE[1])
        browser.expect("shop/theme", "dark", HOSTILE[1])
        browser.look("keys")
        browser.type("input[name=prefix]", "shop/")
        browser.wait(lambda: [row[0] for row in self.rows()] == ["shop/theme"], "one key has the prefix")
        self.assertEqual(browser.log(), [])

        browser.press("Edit")
        kv("put", "shop/theme", "light")
        browser.press("Save")
        browser.expect("has revision", "light")
        browser.look("keys-conflict")
        self.assertEqual(kv("get", "shop/theme"), "light")
        browser.keys(ESCAPE)
        browser.press("Delete")
        browser.expect("Delete this key?")
        browser.press("Delete")
        browser.expect("No key has this prefix")
        self.assertEqual(kv("list"), "mail/footer\n")

        kv("put", "long", json.dumps({"text": "x" * 170}))
        browser.open(f"http://{nodes.servers}/#/topics/flags/keys?prefix=long")
        browser.expect("xxx")
        browser.click("button.cut")
        browser.expect('"text": "xxx')
        browser.look("keys-long")
        self.assertTrue(
            browser.run("const it = document.querySelector('.wide'); return it.scrollWidth <= it.clientWidth")
        )
        browser.press("Edit")
        revision = json.loads(kv("get", "long", "-o", "json"))["revision"]
        dlog(nodes.servers, "topic", "delete", "flags", "--yes")
        kv("create", "--partitions", "2")
        for _ in range(revision + 1):
            kv("put", "long", "newer")
        browser.press("Save")
        browser.expect("has revision")
        self.assertEqual(kv("get", "long"), "newer", "the same revision of another table is no match")
        self.assertEqual([line for line in browser.log() if "412" not in line and "404" not in line], [])

    def test_an_operator_resets_offsets_edits_settings_and_chooses_columns(self):
        browser, nodes = self.browser, Nodes(1)
        self.addCleanup(nodes.stop)
        page = f"http://{nodes.servers}/#"
        dlog(nodes.servers, "topic", "create", "orders")
        order = {"pad": "x" * 100, "id": 12345678901234567890, "to": {"city": HOSTILE[1]}, "notes": "y" * 500, "end": 7}
        dlog(nodes.servers, "produce", "orders", stdin=f"{json.dumps(order)}\n".encode() * 3 + b"no JSON\n")
        dlog(nodes.servers, "consume", "orders", "--group", "billing")

        browser.open(f"{page}/groups/billing")
        browser.press("Reset offsets")
        browser.type("input[name=to]", "1")
        browser.press("Preview")
        browser.expect("reads 3 again")
        browser.look("seek")
        self.assertEqual(call(f"http://{nodes.servers}/v1/groups/billing")[1]["lag"], 0)
        browser.press("Reset")
        browser.expect("The offsets are reset")
        self.assertEqual(len(dlog(nodes.servers, "consume", "orders", "--group", "billing").splitlines()), 3)

        dlog(nodes.servers, "queue", "create", "packing", "--topic", "orders", "--lock", "1h")
        dlog(nodes.servers, "queue", "take", "packing")
        browser.open(f"{page}/groups/packing")
        browser.press("packing")
        browser.expect("Ready", "Locked")
        figures = "return [...document.querySelectorAll('dl.figures:not(.alone) dd')].map((one) => one.textContent)"
        ready, _, *others = browser.run(figures)
        self.assertEqual([ready, *others], ["3", "1", "0", "0", "0"])

        browser.open(f"{page}/topics/orders/settings")
        browser.click("button[aria-label='Edit retention.ms']")
        browser.run("document.querySelector('input[name=value]').value = '7d'")
        browser.press("Preview")
        browser.expect("604800000", "deleted for good")
        browser.look("setting")
        browser.press("Change")
        browser.expect("Changed.", "set here")
        browser.click("button[aria-label='Edit retention.ms']")
        browser.run("document.querySelector('input[name=value]').value = '30'")
        browser.press("Preview")
        browser.expect("This deletes 4 records.")
        browser.press("Cancel")

        browser.open(f"{page}/topics/orders/records")
        browser.expect("no JSON")
        browser.press("Columns")
        browser.click("input[name='/id']")
        browser.click("input[name='/to/city']")
        browser.type("input[name=more]", "end")
        browser.look("columns-choice")
        browser.press("Show")
        cells = "return [...document.querySelectorAll('li .columns code')].map(cell => cell.textContent).slice(0, 6)"
        wanted = ["–"] * 3 + [str(order["id"]), HOSTILE[1], "7"]
        browser.wait(lambda: browser.run(cells) == wanted, "the rows have the fields")
        browser.look("columns")
        self.assertEqual(browser.log(), [])

    def shop(self):
        """Three nodes with orders that keep coming, and a group that has stopped reading them."""
        nodes = Nodes(3, lambda name: ("--rack", f"zone-{name[1]}"))
        self.addCleanup(nodes.stop)
        page, done = f"http://{nodes.addresses['n1']}/", threading.Event()
        for name, partitions in ("orders", 6), ("payments", 3), ("audit", 1):
            self.post(f"{page}v1/topics", {"name": name, "partitions": partitions})
        dlog(nodes.servers, "topic", "alter", "orders", "--config", "retention.ms=1d")

        def order():
            orders = [{"order": random.randrange(10000), "sum": 9007199254740993, "items": ["tea"]} for _ in range(30)]
            headers = [{"key": "trace", "value": "7f2c"}]
            records = [{"key": f"user-{one['order'] % 97}", "json": one, "headers": headers} for one in orders]
            self.post(f"{page}v1/topics/orders/records", records)

        def keep_ordering():
            while not done.wait(random.random()):
                order()

        order()
        dlog(nodes.servers, "consume", "orders", "--group", "billing")
        thread = threading.Thread(target=keep_ordering)
        thread.start()

        def stop():
            done.set()
            thread.join()

        self.addCleanup(stop)
        return nodes, page, stop

    def test_an_operator_sees_what_is_wrong_and_what_to_do(self):
        browser = self.browser
        nodes, page, stop_ordering = self.shop()
        self.see(f"{page}#/topics/orders/settings", "settings", "retention.ms", "Add a setting")
        self.assertEqual(self.rows()[0], ["retention.ms", "86400000", "24 h", "set here", "Edit"])
        self.assertEqual({row[3] for row in self.rows()[1:]}, {"default"})
        browser.press("Records")
        browser.click("li:nth-child(2) button.record")
        browser.expect('\n  "sum": 9007199254740993,', "trace = 7f2c")
        browser.look("records")
        self.see(f"{page}#/topics/nosuch", "missing", "there is no topic nosuch", "Show all topics")
        self.see(f"{page}#/nodes", "nodes", "n3", "Drain", "Its loss stops", "zone-3", "nothing")
        browser.press("Drain")
        browser.expect("n3 hands over", "Warning: while n3 is stopped, the loss of another rack would stop")
        browser.look("drain")
        self.assertEqual(call(f"{page}v1/nodes/n3")[1]["state"], "active", "so far it is a dry run")
        browser.press("Drain n3")
        browser.press("Undrain")
        browser.press("Undrain n3")
        browser.wait(lambda: any(call(f"{page}v1/recent?group=billing")[1]["lag"]), "the lag was noted")
        self.see(f"{page}#/groups", "groups", "billing", "grows")
        self.see(f"{page}#/topics/orders/groups", "topic-groups", "billing", "Behind in this topic")
        self.see(f"{page}#/groups/billing", "group", "grows", "Reset offsets")
        self.see(f"{page}#/topics?sort=rate", "topics", "payments")
        self.assertEqual(browser.run("return document.querySelector('td').innerText.trim()"), "orders")
        self.see(f"{page}#/topics/orders/partitions", "partitions", "n1 n2 n3")
        browser.press("n2")
        browser.expect("Running for", "orders / 5", "follows")
        browser.look("node")
        self.see(f"{page}#/", "overview", "All is well")
        stop_ordering()

        nodes.processes["n3"].kill()
        nodes.processes["n3"].wait()
        browser.expect("Writes go on; one more failure", "Next: if it doesn't run, start it again", "2 of 3")
        browser.expect("dlog serve --name n3")
        browser.expect("n3, down since", "10 partitions miss a replica")
        browser.look("broken-overview")
        self.see(f"{page}#/partitions", "broken-partitions", "n3 down since")
        self.assertEqual(len(self.rows()), 10)
        self.see(f"{page}#/nodes", "broken-nodes", "down since")
        self.see(f"{page}#/nodes/n3", "broken-node", "Down for", "orders / 5")
        nodes.start_again("n3")
        browser.press("Overview")
        browser.expect("All is well", "3 of 3")

        self.addCleanup(nodes.processes["n1"].kill)
        nodes.processes["n1"].send_signal(signal.SIGSTOP)
        browser.run("dispatchEvent(new Event('refresh'))")
        browser.expect("Asking 127.0.0.1")
        browser.look("loading")
        nodes.processes["n1"].kill()
        nodes.processes["n3"].kill()
        browser.expect("does not answer", "What you see is from", "3 of 3")
        self.assertEqual(browser.count("main.stale"), 1, "no green headline without an answer")
        browser.look("unanswered")
        browser.press("n2")
        browser.expect("10 partitions take no writes", "1 of 3")
        self.assertIn("dlog cluster backup", browser.run("return document.querySelector('.reason').innerText"))
        browser.look("stopped-overview")
        nodes.processes["n2"].kill()


class OneNode(InBrowser):
    @classmethod
    def setUpClass(cls):
        cls.nodes = Nodes(1)
        cls.addClassCleanup(cls.nodes.stop)
        cls.page = f"http://{cls.nodes.servers}/"

    def proxy(self, false_answers):
        """Serves the node's console below /dlog/ at another port, with other answers for some paths."""
        page = self.page

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                path = self.path.removeprefix("/dlog/")
                status, body = false_answers.get(path.split("?")[0], (200, None))
                headers, data = {"x-total-count": "1000000", "content-type": "text/html"}, json.dumps(body).encode()
                if body is None and path != self.path:
                    with urllib.request.urlopen(page + path) as answer:
                        headers, data = answer.headers, answer.read()
                self.send_response_only(status)
                for name, value in headers.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(data)

        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}/"

    def assert_nothing_ran(self):
        self.assertEqual(self.browser.run("return typeof ran"), "undefined")
        self.assertEqual(self.browser.count("main :is(img, script, [onload], [href^=javascript])"), 0)

    def test_a_shortcut_works_at_once_after_a_dialog_has_closed(self):
        browser = self.browser
        # Both happen before the next frame, as on a busy machine.
        close_and_type = """
            document.querySelector('dialog').close();
            document.activeElement.dispatchEvent(new KeyboardEvent('keydown', {key: '5', bubbles: true}));
            return location.hash"""
        for script in (
            "document.body.dispatchEvent(new KeyboardEvent('keydown', {key: '?', bubbles: true}))",
            "[...document.querySelectorAll('button')].find(it => it.innerText == 'New topic').click()",
        ):
            browser.open(f"{self.page}#/topics")
            browser.expect("New topic")
            # The dialog has no element to give the focus back to, as when a refresh has removed it.
            browser.run(f"document.activeElement.blur(); {script}")
            browser.keys("5")
            self.assertEqual(browser.run("return location.hash"), "#/topics", "an open dialog keeps its keys")
            self.assertEqual(browser.run(close_and_type), "#/nodes")
            browser.wait(lambda: "New topic" not in browser.text(), "the page of nodes is shown")

    def test_hostile_records_stay_text(self):
        browser, records = self.browser, f"{self.page}v1/topics/hostile/records"
        self.post(f"{self.page}v1/topics", {"name": "hostile", "config": {"max.batch.bytes": "8MiB"}})
        # Half of a surrogate pair isn't valid UTF-8.
        binary = {"base64": base64.b64encode(b"\xed\xa0\x80\xff<b>").decode()}
        huge = json.dumps([HOSTILE[0] + "x" * 995] * 8190)
        self.post(records, {"value": "large header", "headers": [{"key": "h", "value": huge}]})
        self.post(records, {"value": huge})
        self.post(records, [{"key": huge[: 1 << 20], "value": "[" * 1000000}, {"value": "[" * 3000 + "]" * 3000}])
        for text in *HOSTILE, binary:
            self.post(records, {"key": text, "value": text, "headers": [{"key": str(text), "value": text}]})
        browser.open(f"{self.page}#/topics/hostile/records")
        browser.expect("9 records")
        browser.look("hostile")
        browser.run("document.querySelectorAll('button.record').forEach(row => row.click())")
        browser.wait(lambda: browser.count(".details") == 9, "all are open")
        shown = [text.replace("\u202e", "\\u202e").replace("\0", "\\u0000") for text in HOSTILE]
        browser.expect(*(f"{text} = {text}" for text in shown), binary["base64"], "first 64.0 KiB of 8.0 MiB")
        self.assert_nothing_ran()

        browser.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.folder))
        browser.press("Download as NDJSON")
        saved = browser.wait((self.folder / "hostile.ndjson").read_bytes, "the download").splitlines()
        self.assertTrue(len(saved) == 9 and json.loads(saved[0])["value"] == huge)
        browser.press("Next page")
        browser.expect("large header")
        browser.click("button.record")
        browser.expect('h = ["<script>')
        browser.open(f"{self.page}#/topics/hostile/records?partition=0&from=9&open=1")
        browser.expect(f"= base64{binary['base64']}")
        browser.press("Send again")
        browser.press("Send")
        browser.expect("offset 10")
        first, again = ([one["key"], one["value"], one["headers"]] for one in call(f"{records}?from=9")[1]["records"])
        self.assertEqual(first, again)
        self.assert_nothing_ran()
        self.assertEqual(browser.log(), [])

    def test_hostile_names_and_errors_stay_text(self):
        browser, name = self.browser, HOSTILE[1] + "; $(ran)/?#"
        group = {"group": name, "state": "stable", "members": 1, "lag": 1, "recent": []}
        members = [{"member": "m", "client": HOSTILE[0], "host": HOSTILE[4], "assignments": []}]
        described = {**group, "members": members, "positions": [{"topic": "t", "partition": 0, "member": "m"}]}
        error = {"detail": HOSTILE[1] + "\ud800", "next": HOSTILE[0], "status": 500}
        page = self.proxy({"v1/groups": (200, [group]), "v1/group": (200, described), "v1/topics": (500, error)})
        browser.open(f"{page}dlog/#/groups")
        browser.click("td a")
        browser.expect(name, f"{HOSTILE[0]} at gnp.\\u202eexe")
        browser.press("Reset offsets")
        browser.expect("Stop the group's consumers first")
        browser.press("Cancel")
        self.assert_nothing_ran()
        browser.press("Topics")
        browser.expect(HOSTILE[1] + "\\ud800", f"Next: {HOSTILE[0]}")
        self.assert_nothing_ran()

    def test_a_search_has_conditions_and_explains_a_bad_one(self):
        browser, page = self.browser, f"{self.page}#/topics/trips/records"
        self.post(f"{self.page}v1/topics", {"name": "trips"})
        trips = [{"key": f"car-{number % 2}", "json": {"delay": number * 10}} for number in range(10)]
        sealed = {"key": "car-9", "value": "ciphertext", "headers": [{"key": "dlog-envelope", "value": "wrapped"}]}
        self.post(f"{self.page}v1/topics/trips/records", [*trips, sealed])
        browser.open(page)
        browser.click("button.record")
        browser.expect("11 records", "--decrypt-with")
        self.assertEqual(browser.run("return document.querySelector('code.text').innerText"), "encrypted")
        self.assertNotRegex(browser.text(), "ciphertext|Send again")
        browser.look("encrypted")

        browser.type("[name=where]", "/delay>60" + ENTER)
        browser.expect("Found 3 in all 11 records")
        browser.keys(TAB + "key" + ENTER)
        browser.expect('"key"', "header.NAME", "/POINTER")
        browser.look("bad-condition")
        browser.keys("=car-1" + ENTER)
        browser.expect("Found 2 in all 11 records", '{"delay": 90}')
        browser.look("search")
        browser.press("Search help")
        browser.expect("A record must meet all", "This time of today")
        browser.look("search-help")
        browser.keys(ESCAPE)

        browser.run("document.querySelector('[name=where]').value = ''")
        browser.type("[name=where]", ENTER)
        browser.expect("Found 5 in all 11 records")
        typed = browser.run("return [...document.querySelectorAll('[name=where]')].map(field => field.value)")
        self.assertEqual(typed, ["key=car-1", ""])
        browser.open(f"{page}?where=key%3Dcar-9&where=header.dlog-envelope%5E%3Dwr")
        browser.expect("Found 1 in all 11 records")
        self.assertEqual([line for line in browser.log() if "400 (Bad Request)" not in line], [])

    def go_to(self, text, *parts):
        self.browser.run("document.querySelector('[name=start]').value = ''")
        self.browser.type("[name=start]", text + ENTER)
        self.browser.expect(*parts)

    def test_go_to_finds_a_time_or_an_offset(self):
        browser, page = self.browser, f"{self.page}#/topics/days/records"
        browser.devtools("Emulation.setTimezoneOverride", timezoneId="America/New_York")
        self.addCleanup(browser.devtools, "Emulation.setTimezoneOverride", timezoneId="")
        self.post(f"{self.page}v1/topics", {"name": "days", "partitions": 2, "config": {"retention.ms": -1}})
        # One record for each minute from 2013-07-01 00:00 UTC, and one of now.
        minutes = [{"value": f"minute {at}.", "timestamp": 1372636800000 + at * 60000} for at in range(1500)]
        self.post(f"{self.page}v1/topics/days/records?partition=0", minutes)
        self.post(f"{self.page}v1/topics/days/records?partition=1", {"value": "recent"})
        browser.open(page)
        browser.expect("of 1,501")
        for text, first in [
            ("2013-07-01 8:30", "minute 750."),
            ("2013-07-01T08:30Z", "minute 510."),
            ("2013-07-01", "minute 240."),
            ("@1372636860000", "minute 1."),
            ("1h ago", "recent"),
            ("2013-07-01 08:30:00.001+02:00", "minute 391."),
            ("0 / 1,234", "minute 1234."),
            ("1400", "minute 1400."),
        ]:
            self.go_to(text)
            script = "return document.querySelector('code.text')?.innerText === arguments[0]"
            browser.wait(lambda script=script, first=first: browser.run(script, first), f"{text} begins with {first}")
        browser.expect("0 / 1400")
        browser.press("Earlier records")
        browser.expect("minute 1399.", "50 records of 1,400")
        browser.press("Later records")
        browser.expect("minute 1400.", "50 records of 100")

        self.see(f"{page}?from=@2013-07-01T12:30:00Z", "go-to", "minute 750.")
        self.assertEqual(browser.run("return document.querySelector('[name=start]').value"), "2013-07-01 08:30:00")
        for text in "2013-02-30", "25:00", "soon":
            self.go_to(text, f"Can't go to “{text}”")
        self.go_to("1400", "Offset 1400 of days/1 can't be read", "choose one")
        browser.look("bad-offset")
        browser.click("option[value='0']")
        browser.expect("minute 1400.")
        self.go_to("7/1", "partition")
        browser.find("[role=alert] .bad")
        self.go_to("0/5", "minute 5.")

    def test_a_topic_is_found_by_a_part_of_its_name_and_shows_its_groups(self):
        browser, servers = self.browser, self.nodes.servers
        for name, records in ("prod.shop.Orders", 1200), ("prod.shop.carts", 7):
            self.post(f"{self.page}v1/topics", {"name": name})
            self.post(f"{self.page}v1/topics/{name}/records", [{"value": "v"}] * records)
            dlog(servers, "consume", name, "--group", "dc-1/pay", "--count", "2")
        dlog(servers, "consume", "prod.shop.carts", "--group", "..")
        browser.open(f"{self.page}#/topics")
        browser.type("[type=search]", "p.ord")
        browser.wait(lambda: [row[:4] for row in self.rows()] == [["prod.shop.Orders", "1", "1", "1,200"]], "one row")
        browser.press("prod.shop.Orders")
        browser.click(".tabs [href$=groups]")
        browser.expect("Behind in this topic")
        self.assertEqual(self.rows(), [["dc-1/pay", "no reader", "0", "1,198"]])
        browser.press("dc-1/pay")
        browser.expect("Oldest unread", "1,203")
        self.assertEqual(self.rows()[1][:5], ["prod.shop.Orders / 0", "–", "2", "1200", "1,198"])
        browser.open(f"{self.page}#/groups?contains=.")
        browser.press("..")
        browser.expect("Reset offsets")
        share = ["consume", "prod.shop.Orders", "prod.shop.carts", "-g", "dc-1/pay", "--share", "--follow"]
        member = subprocess.Popen([DLOG, *share, "--server", servers], stdout=subprocess.DEVNULL)
        self.addCleanup(member.wait)
        self.addCleanup(member.kill)
        until(lambda: b"stable" in dlog(servers, "group", "describe", "dc-1/pay"), "the member has joined")
        browser.open(f"{self.page}#/groups/dc-1%2Fpay")
        browser.expect("prod.shop.Orders / 0; prod.shop.carts / 0")
        browser.open(f"{self.page}#/topics/nosuch/groups")
        browser.expect("there is no topic nosuch")

    def test_headers_are_sent_as_typed_and_the_others_as_they_were(self):
        browser, records = self.browser, f"{self.page}v1/topics/headed/records"
        self.post(f"{self.page}v1/topics", {"name": "headed"})
        values = {"gone": "x", "binary": {"base64": "/w=="}, "null": None, "lines": "a\r\nb", "edited": "v"}
        headers = [{"key": key, "value": value} for key, value in values.items()]
        self.post(records, {"value": "first", "headers": headers})
        browser.open(f"{self.page}#/topics/headed/records?open=1")
        browser.press("Send again")
        browser.type(".header:nth-child(5) input + input", "2")
        browser.click(".header button")
        browser.press("Add a header")
        browser.keys(TAB + "7f2c" + ENTER)
        browser.expect("“7f2c” needs a name")
        browser.type(".header:nth-child(5) input", "trace")
        browser.press("Add a header")
        browser.look("send-headers")
        browser.press("Send")
        browser.expect("offset 1")
        wanted = [*headers[1:4], {"key": "edited", "value": "v2"}, {"key": "trace", "value": "7f2c"}]
        self.assertEqual(call(f"{records}/0/1")[1]["headers"], wanted)

    def test_json_has_colours_and_folds_and_keeps_its_text(self):
        browser, records = self.browser, f"{self.page}v1/topics/json/records"
        self.post(f"{self.page}v1/topics", {"name": "json"})
        odd = r'{"2":1.10,"1":-1E+400,"1":12345678901234567890,"\u0061\"":"[,:]\\","list":[{ },[],null],"z":{"a":true}}'
        long = json.dumps(list(range(5000)), separators=(",", ":"))
        self.post(records, [{"value": odd}, {"value": long}, {"value": {"base64": "/wAQ"}}])

        def shown(selector="pre"):
            return browser.run(
                "return [...document.querySelectorAll(arguments[0])].map(one => one.innerText)", selector
            )

        browser.open(f"{self.page}#/topics/json/records?from=0&open=1")
        browser.expect('\n  "list": [\n    {},\n    [],\n    null\n  ],\n')
        self.assertEqual("".join(shown()[0].split()), odd.replace(" ", ""))
        self.assertEqual(shown(".literal"), ["1.10", "-1E+400", "12345678901234567890", "null", "true"])
        self.assertEqual((shown(".field")[3], shown(".string")), (r'"\u0061\""', [r'"[,:]\\"']))
        browser.click("[aria-label='Contents of line 6']")
        browser.expect('\n  "list": [ … 3 items ],\n  "z": {\n')
        browser.look("json")
        browser.keys(ENTER)
        browser.expect("    null\n")
        browser.press("Show as it is")
        self.assertEqual(shown(), [odd])
        browser.open(f"{self.page}#/topics/json/records?from=1&open=1")
        browser.expect("  4999\n]")
        self.assertEqual("".join(shown()[0].split()), long)
        browser.click(".fold")
        self.assertEqual(shown(), ["[ … 5,000 items ]"])
        browser.open(f"{self.page}#/topics/json/records?from=2&open=1")
        browser.press("Show as hex")
        self.assertEqual(shown(), ["ff 00 10"])

    def test_plots_have_a_scale_and_a_warning_is_not_green(self):
        browser = self.browser
        recent = {"records_in": [10, 7000], "records_out": [0, 0], "ack_p99_ms": [None, 25, None], "sync_p99_ms": []}
        recent |= {"nodes": [], "complete": 3, "every_seconds": 10}
        topics = [{"name": "busy", "recent": [4000]}, {"name": "quiet", "recent": [400, 0]}]
        lost = {"code": "group_lost_records", "subject": "billing", "detail": "records were deleted", "warning": True}
        health = {"healthy": True, "reasons": [lost], "partitions": {}}
        page = self.proxy({"v1/recent": (200, recent), "v1/topics": (200, topics), "v1/health": (200, health)})
        self.see(f"{page}dlog/", "warning", "Running, with 1 warning", "Last 5 min, 0–400/s", "5 min ago")
        self.assertEqual(browser.count("h1.warn"), 1)
        levels = browser.run("return [...document.querySelectorAll('.levels')].map(one => one.innerText.split('\\n'))")
        self.assertEqual([levels[0], levels[2]], [["800/s", "400/s", "0"], ["30 ms", "15 ms", "0"]])
        script = "return [...document.querySelectorAll('.area.whole')].map(one => Math.round(one.getBBox().height))"
        # Of 40: in, out, the lone column of acks, no syncs, and the two rows on one scale.
        self.assertEqual(browser.run(script), [35, 0, 33, 0, 40, 4])

    def test_of_a_million_rows_the_page_holds_200(self):
        rows = [{"partition": number, "leader": "n1", "replicas": ["n1"], "in_sync": ["n1"]} for number in range(5000)]
        self.browser.open(self.proxy({"v1/topics/t/partitions": (200, rows)}) + "dlog/#/topics/t/partitions")
        self.browser.expect("1–200 of 1,000,000")
        self.browser.press("Next page")
        self.browser.expect("201–400 of 1,000,000")
        self.assertEqual(self.browser.count("tbody tr"), 200)

    def test_other_web_pages_are_refused(self):
        browser, records = self.browser, f"{self.page}v1/topics/private/records"
        self.post(f"{self.page}v1/topics", {"name": "private"})
        browser.open(self.proxy({}))
        browser.run("await fetch(arguments[0], {method: 'POST', mode: 'no-cors', body: 'x'}).catch(() => {})", records)
        self.assertEqual(browser.run("return fetch(arguments[0]).then(() => 'read', () => 'no')", records), "no")
        browser.open(self.page.replace("127.0.0.1", "evil.example"))
        browser.expect("evil.example isn't known", "--http-origins")
        script = "return (await fetch('v1/topics/private/records', {method: arguments[0]})).status"
        self.assertEqual([browser.run(script, method) for method in ("GET", "POST")], [403, 403])
        self.assertEqual(call(records)[1]["records"], [])

    def test_eleven_windows_are_live(self):
        browser = self.browser
        self.post(f"{self.page}v1/topics", {"name": "live"})
        self.addCleanup(browser.ask, "POST", "/window", {"handle": browser.ask("GET", "/window")})
        windows = [browser.ask("POST", "/window/new", {"type": "window"}) for _ in range(11)]
        for window in windows:
            browser.ask("POST", "/window", window)
            browser.open(f"{self.page}#/topics/live/records?live=1")
            browser.expect("No record yet")
        self.post(f"{self.page}v1/topics/live/records", {"value": "for everybody"})
        for window in windows:
            browser.ask("POST", "/window", window)
            browser.expect("for everybody")
            browser.ask("DELETE", "/window")
