"""The console does a queue's daily work, and deletes topics, groups and queues."""

import json
import time
from urllib.parse import quote

from browser import ENTER, TAB
from nodes import Nodes, dlog, until
from web import InBrowser, call


class Queues(InBrowser):
    def setUp(self):
        super().setUp()
        self.nodes = Nodes(1)
        self.addCleanup(self.nodes.stop)
        self.page = f"http://{self.nodes.servers}/#"
        self.dlog("topic create mails failed --partitions 1")
        self.dlog("queue create mail --topic mails --dead-letter failed --lock 1h")

    def dlog(self, line, **more):
        return dlog(self.nodes.servers, *line.split(), **more)

    def queue(self, path="", body=None):
        return call(f"http://{self.nodes.servers}/v1/queues/mail{path}", body)[1]

    def reject(self, count, reason):
        dead = self.queue()["dead_waiting"] + count
        while count > 0:
            jobs = self.queue(f"/take?count={min(count, 1000)}&max_wait=5s", {})["jobs"]
            self.queue(f"/reject?reason={quote(reason)}", {"receipts": [job["receipt"] for job in jobs]})
            count -= len(jobs)
        until(lambda: self.queue()["dead_waiting"] == dead, "all have letters")

    def tab_to(self, label):
        name = "const one = document.activeElement; return one.ariaLabel ?? one.innerText"
        for _ in range(40):
            self.browser.keys(TAB)
            if self.browser.run(name) == label:
                return self.browser.keys(ENTER)
        self.fail(f"the keyboard doesn't reach {label}")

    def test_a_warning_leads_to_a_retried_job_by_mouse_and_by_keyboard(self):
        browser = self.browser
        jobs = [json.dumps({"to": f"user{n}@example.com", "template": "welcome"}) for n in range(6)]
        self.dlog("produce mails", stdin="\n".join([*jobs, "<b>bold</b>", "later"]).encode())
        self.reject(4, "SMTP 550: no such mailbox")
        self.reject(3, "<i>timeout</i>")
        browser.open(f"{self.page}/")
        browser.expect("7 dead jobs")
        browser.press("mail")
        browser.expect("no such mailbox", "<b>bold</b>", "<i>timeout</i>", "Dead-letter topic")
        browser.click("[aria-label='Retry mails / 0 / 6']")
        browser.expect("Retry job mails / 0 / 6?", "This queue alone gets 1 job again")
        browser.look("retry")
        browser.press("Retry")
        browser.expect("Retried 1 job.")

        browser.open(f"{self.page}/")
        browser.expect("dead jobs")
        self.tab_to("mail")
        browser.expect("no such mailbox")
        self.tab_to("Retry mails / 0 / 5")
        browser.expect("This queue alone")
        self.tab_to("Retry")
        until(lambda: self.queue()["dead_waiting"] == 5, "it is retried")
        self.assertEqual([job["offset"] for job in self.queue("/take?count=2", {})["jobs"]], [5, 6])

        self.see(f"{self.page}/queues/mail?state=locked", "locked", "<b>bold</b>", "60 min left")
        self.see(f"{self.page}/queues", "queues", "Oldest ready")
        browser.open(f"{self.page}/topics/failed/records?partition=0&from=0&open=1")
        browser.expect("Retry it in the queue")
        self.assertNotIn("Send again", browser.text())
        browser.wait(lambda: "Retried" not in browser.text(), "the message is gone")
        self.see(f"{self.page}/queues/mail", "queue", "no such mailbox")
        browser.press("Discard all")
        browser.expect("gives up 5 jobs")
        self.dlog("produce mails", stdin=b"one more\n")
        self.reject(2, "during the question")
        browser.press("Discard")
        browser.expect("Discarded 5 jobs", "during the question")
        browser.press("Discard all")
        browser.expect("gives up 2 jobs")
        browser.press("Discard")
        browser.expect("No job is dead")

    def test_a_hundred_thousand_dead_jobs_come_page_by_page(self):
        self.dlog("produce mails", stdin=b"".join(b"job %d\n" % n for n in range(100_000)))
        self.reject(100_000, "down")
        self.browser.open(f"{self.page}/queues")
        self.browser.expect("100,000")
        began = time.monotonic()
        self.browser.press("mail")
        self.browser.expect("job 99999", "job 99950")
        print(f"100,000 dead jobs: the page shows after {time.monotonic() - began:.2f} s")
        self.browser.press("Next page")
        self.browser.expect("job 99900", "51–100")
        self.browser.press("Retry all")
        self.browser.expect("100,000 jobs")
        self.browser.press("Retry")
        self.browser.expect("Retried 100,000 jobs", "This page has no jobs")

    def test_the_newest_deaths_come_first_and_are_counted_by_reason(self):
        browser = self.browser
        self.dlog("queue alter mail --dead-letter=")
        self.dlog("produce mails", stdin=b"job\n" * 1_200)
        jobs = self.queue("/take?count=1000", {})["jobs"] + self.queue("/take?count=1000", {})["jobs"]
        for job in jobs:
            reason = "timeout" if job["offset"] % 100 else "no-mailbox"
            self.queue(f"/reject?reason={reason}", {"receipts": [job["receipt"]]})
        browser.open(f"{self.page}/queues/mail")
        browser.expect("mails / 0 / 1199", "timeout\t990", "no-mailbox\t10", "newest 1,000 deaths\t200")
        browser.press("no-mailbox")
        browser.expect("Only the jobs that died of", "mails / 0 / 1100", "mails / 0 / 200")
        browser.press("Retry all")
        browser.expect("gets 10 jobs again", "200 dead jobs are left out")
        browser.press("Retry")
        until(lambda: self.queue()["ready"] == 10, "they are retried")

    def test_a_value_with_a_schema_is_decoded_and_a_delayed_job_is_discarded(self):
        browser, schema = self.browser, self.nodes.folder / "mail.avsc"
        schema.write_text(json.dumps({"type": "record", "name": "Mail", "fields": [{"name": "to", "type": "string"}]}))
        self.dlog(f"schema add mails-value {schema}")
        self.dlog("produce mails --schema mails-value", stdin=b'{"to":"dead"}\n{"to":"late"}\n')
        self.reject(1, "no")
        self.queue("/release?delay=1h", {"receipts": [self.queue("/take", {})["jobs"][0]["receipt"]]})
        for _ in "from its record", "from its letter":
            browser.open(f"{self.page}/queues")
            browser.press("mail")
            browser.expect('{"to":"dead"}')
            self.dlog("topic trim mails --to 1 --yes")
        browser.click("[href*='state=delayed']")
        browser.expect('{"to":"late"}')
        browser.click("[aria-label='Discard mails / 0 / 1']")
        browser.expect("Discard job mails / 0 / 1?", "gives up 1 job")
        browser.press("Discard")
        browser.expect("No job is delayed")

    def test_delayed_jobs_are_sorted_searched_selected_and_run_now(self):
        browser = self.browser
        self.dlog("queue alter mail --delay-max 7d")
        for key, delay in ("ann", "26h"), ("bob", "3d"), ("eve", "44m"), ("joe", "0s"), ("kim", "0s"):
            job = json.dumps({"to": f"{key}@example.com", "template": "reminder", "subject": "Your order has left"})
            self.dlog(f"produce mails --key {key} --delay {delay}", stdin=job.encode())
        reason = quote("SMTP 451: the mail server is temporarily unavailable")
        self.queue(f"/release?delay=2h&reason={reason}", {"receipts": [self.queue("/take", {})["jobs"][0]["receipt"]]})
        self.see(f"{self.page}/queues/mail", "delayed", "temporarily unavailable", "in 44 min", "7 days")
        self.assertEqual([row[1].split()[-1] for row in self.rows()], ["eve", "joe", "ann", "bob"])
        browser.click("[aria-label='Select mails / 0 / 0']")
        browser.click("[aria-label='Select mails / 0 / 3']")
        browser.press("Run 2 selected")
        browser.expect("Workers get 2 jobs at once")
        browser.press("Run now")
        browser.wait(lambda: len(self.rows()) == 2, "two are left")
        self.assertEqual(browser.count(":checked"), 0)
        browser.type("[name=search]", "bob@" + ENTER)
        browser.wait(lambda: len(self.rows()) == 1, "one is found")
        self.assertNotIn("Discard all", browser.text())
        self.see(f"{self.page}/queues/mail?state=ready", "ready", "ann@", "joe@", "kim@")
        self.assertEqual(len(self.rows()), 3)
        self.see(f"{self.page}/topics/mails/records?partition=0&from=1&open=1", "scheduled", " UTC", "1 partition ·")
        self.see(f"{self.page}/groups/mail", "queue-offsets", "These are the offsets")

    def test_a_queue_is_created_edited_and_paused(self):
        browser = self.browser

        def settings():
            return call(f"http://{self.nodes.servers}/v1/queue?name=a%2Fb")[1]["settings"]

        def fill(name, text):
            browser.run("document.querySelector(arguments[0]).value = ''", f"dialog [name={name}]")
            browser.type(f"dialog [name={name}]", text)

        browser.open(f"{self.page}/queues")
        browser.press("New queue")
        fill("topics", "mails")
        browser.click("[name=ordered]")
        fill("name", "mail" + ENTER)
        browser.expect("exists already")
        browser.look("new-queue")
        fill("name", "a/b" + ENTER)
        browser.expect("No job is ready", "1 for each partition, in order")
        browser.press("Edit")
        fill("retry", "soon" + ENTER)
        browser.expect("write a length of time")
        fill("retry", "20m" + ENTER)
        browser.expect("20 min, doubled each time")
        self.dlog("produce mails", stdin=b"first\nsecond\n")
        self.dlog(f"queue release a/b {json.loads(self.dlog('queue take a/b'))['receipt']} --reason timeout")
        browser.press("Pause")
        browser.press("Pause")
        until(lambda: settings()["paused"], "it is paused")
        self.see(f"{self.page}/queues", "queues-marked", "ordered", "paused")
        self.see(f"{self.page}/queues/a%2Fb", "blocked", "holds back its partition until its retry in 20 min: timeout")
        browser.press("Resume")
        browser.press("Resume")
        until(lambda: not settings()["paused"], "it is resumed")

    def delete(self, name, *losses):
        self.browser.expect(*losses)
        self.browser.type("dialog [name=name]", "x" + ENTER)
        self.browser.expect("That is not its name")
        self.browser.look(f"delete-{name}")
        self.browser.run("document.querySelector('dialog [name=name]').value = ''")
        self.browser.type("dialog [name=name]", name + ENTER)
        self.browser.wait(lambda: not self.browser.count("dialog"), "it is deleted")

    def test_a_deletion_shows_its_losses_and_needs_the_name(self):
        browser = self.browser
        self.dlog("produce mails", stdin=b"a\nb\nc\n")
        self.dlog("consume mails --group a/b -n 1")
        self.dlog("consume mails --group late -n 1")
        self.reject(1, "no")
        browser.open(f"{self.page}/groups/a%2Fb")
        browser.press("Delete")
        browser.expect("offsets in 1 partition")
        browser.type("dialog [name=name]", "a/b" + ENTER)
        browser.expect("Deleted.")

        browser.open(f"{self.page}/topics/mails/settings")
        browser.press("Add a setting")
        browser.type("[name=key]", "max.message.bytes" + TAB + "2000000" + ENTER)
        browser.expect("max.batch.bytes: ", "→ 2000000")
        browser.press("Cancel")
        browser.press("Delete this topic")
        self.delete("mails", "3 records", "2 ready, 0 delayed and 1 dead", "late has not read 2")
        browser.open(f"{self.page}/queues/mail")
        browser.press("Delete")
        self.delete("mail", "Its settings are lost")
        browser.expect("No queue yet")
        self.assertNotIn("mails", self.dlog("topic list").decode())
        self.assertNotIn("a/b", self.dlog("group list").decode())
