"""syslog-ng as docs/shippers.md sets it up sends through nginx as docs/operating/proxy.md does, with authentication.

Run it with `scripts/test/interop.sh long_syslog.py`. It needs syslog-ng-core, syslog-ng-mod-http and nginx-light.
"""

import json
import re
import subprocess
import unittest

import nginx
from nginx import replaced
from nodes import SecuredNodes, until

MESSAGES = [f'message {number} with "quotes" and ü' for number in range(1200)]


class Syslog(unittest.TestCase):
    def test_each_message_becomes_a_record(self):
        nodes = SecuredNodes(1, with_certs=True)
        self.addCleanup(nodes.stop)
        nodes.admin("topic create logs")
        token = nodes.user("shipper", "--write logs")["sasl.password"]
        folder, certs = nodes.folder, nodes.folder / "certs/n1"
        files = {"public.crt": certs / "tls.crt", "public.key": certs / "tls.key", "dlog-ca.crt": certs / "ca.crt"}
        proxy = nginx.start(self, nginx.of_manual(nodes.servers, files))

        page = (nginx.MANUAL.parents[1] / "shippers.md").read_text(encoding="utf-8")
        settings = re.search(r"^```conf\n(destination .*?)^```$", page, re.MULTILINE | re.DOTALL)[1]
        settings = replaced(replaced(settings, "10.0.0.1:7411", f"{proxy}/dlog"), "dlog_…", token)
        settings = replaced(settings, "/etc/syslog-ng/dlog-ca.crt", str(certs / "ca.crt"))
        source = f'source s_src {{ file("{folder}/messages" flags(no-parse) log-iw-size(1000)); }};'
        (folder / "messages").write_text("\n".join(MESSAGES) + "\n", encoding="utf-8")
        (folder / "syslog.conf").write_text(f"@version: 3.38\n{source}\n{settings}", encoding="utf-8")
        # It has the token, which no other file may.
        self.addCleanup((folder / "syslog.conf").unlink)
        paths = {"cfgfile": "conf", "persist-file": "persist", "pidfile": "pid", "control": "ctl"}
        flags = [f"--{flag}={folder}/syslog.{end}" for flag, end in paths.items()]
        shipper = subprocess.Popen(["/usr/sbin/syslog-ng", "--foreground", "--stderr", "--no-caps", *flags])
        self.addCleanup(shipper.wait)
        self.addCleanup(shipper.terminate)

        def stored():
            self.assertIsNone(shipper.poll())
            return [json.loads(line)["MESSAGE"] for line in nodes.admin("consume logs").splitlines()]

        until(lambda: len(stored()) >= len(MESSAGES), "all messages are stored")
        self.assertEqual(stored(), MESSAGES)
