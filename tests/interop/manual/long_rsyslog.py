"""rsyslog as docs/shippers.md sets it up sends a file's lines, while each node dies in turn."""

import json
import os
import re
import subprocess
import unittest
from pathlib import Path

import nginx
import nodes

# Where its packages are unpacked.
ROOT = Path(os.environ["DLOG_RSYSLOG"])


class Rsyslog(unittest.TestCase):
    def test_each_message_becomes_a_record(self):
        cluster = nodes.Nodes(3)
        self.addCleanup(cluster.stop)
        nodes.dlog(cluster.servers, "topic", "create", "logs", "--partitions", "3")
        folder, written = cluster.folder, []

        page = (nginx.MANUAL.parents[1] / "shippers.md").read_text(encoding="utf-8")
        settings = re.search(r'^```conf\n(module\(load="omkafka.*?)^```$', page, re.MULTILINE | re.DOTALL)[1]
        servers = json.dumps(cluster.servers.split(","))
        settings = nginx.replaced(settings, '["10.0.0.1:7411", "10.0.0.2:7411", "10.0.0.3:7411"]', servers)
        source = f'global(workDirectory="{folder}")\nmodule(load="imfile")\n'
        source += f'input(type="imfile" file="{folder}/messages" tag="test")\n'
        (folder / "rsyslog.conf").write_text(source + settings)
        (folder / "messages").touch()
        [modules] = ROOT.glob("usr/lib/*/rsyslog")
        command = [ROOT / "usr/sbin/rsyslogd", "-n", "-iNONE", "-M", modules, "-f", folder / "rsyslog.conf"]
        shipper = subprocess.Popen(command, env={"LD_LIBRARY_PATH": str(modules.parent)})
        self.addCleanup(shipper.wait)
        self.addCleanup(shipper.kill)

        def write():
            messages = [f"message-{len(written) + number}" for number in range(500)]
            with open(folder / "messages", "a") as file:
                print(*messages, sep="\n", file=file)
            written.extend(messages)

        def stored():
            self.assertIsNone(shipper.poll())
            return [record["value"].split()[-1] for record in nodes.records(cluster.servers, "logs")]

        for name in cluster.addresses:
            write()
            cluster.kill(name)
            write()
            nodes.until(lambda: set(stored()) >= set(written), "all messages are stored")
            cluster.start_again(name)
        self.assertEqual(sorted(stored()), sorted(written))
