"""docs/operating/certificates.md: its intermediate CA works with librdkafka, and mistakes are named in its words."""

import json
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import confluent_kafka
from kafka_clients import TIMEOUT, Confluent
from nodes import DLOG, Nodes, dlog, until

PAGE = (Path(__file__).resolve().parents[3] / "docs/operating/certificates.md").read_text(encoding="utf-8")
ISSUE, LOGIN, _ = re.findall(r"^```sh\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
# The page's variable and function, for further certificates.
TOOLS = "\n".join(re.findall(r"^new_key=.*?$|^issue\(\).*?^}$", ISSUE, re.MULTILINE | re.DOTALL))
BOTH, NAMES = "serverAuth,clientAuth", "DNS:node.dlog.internal,DNS:n1.node.dlog.internal"
NEW = "openssl req $new_key -subj /CN=n1 -keyout bad/tls.key"
SIGN = "-CA own/ca.crt -CAkey own-ca.key -out bad/tls.crt"
# Commands that spoil the copy `bad` of the node's directory, and what the node then says.
MISTAKES = {
    "openssl pkey -in own/tls.key -aes128 -passout pass:secret -out bad/tls.key": "the key: it has a passphrase",
    "openssl ec -in own/tls.key -aes128 -passout pass:secret -out bad/tls.key": "the key: it has a passphrase",
    "openssl x509 -in own/tls.crt -outform der -out bad/tls.crt": "converts a binary file",
    "openssl pkey -in own/tls.key -outform der -out bad/tls.key": "converts a binary file",
    "head -n 3 own/tls.crt >bad/tls.crt": "damaged or incomplete",
    f"{NEW} -out bad/tls.crt": "the CA has yet to sign",
    f"{NEW} -x509 {SIGN}": "it is a CA's certificate",
    f"{NEW} -x509 -addext subjectAltName={NAMES} -out bad/tls.crt": "it is self-signed",
    # Version 1 up to OpenSSL 3.1, later version 3 without names.
    f"{NEW} | openssl x509 -req -set_serial 1 {SIGN}": "subject alternative names",
    "cat own/ca.crt own/tls.crt >bad/tls.crt": "its chain is in the wrong order",
    "cp root.crt bad/ca.crt": 'its chain ends at the issuer "CN=dlog CA", but the trusted CAs are ["CN=Example root"]',
    f"issue bad/tls {BOTH} DNS:db1.example.com": "alternative names lack node.dlog.internal",
    f"issue bad/tls {BOTH} DNS:node.dlog.internal": "alternative names lack n1.node.dlog.internal",
    f"issue bad/tls {BOTH} 'DNS:node.dlog.internal,DNS:*.node.dlog.internal'": "has a wildcard",
    f"issue bad/tls serverAuth {NAMES}": "extended key usage lacks client authentication",
    "cp anna.key bad/tls.key": "the key doesn't belong",
}


@unittest.skipUnless(shutil.which("openssl"), "there is no openssl")
class OwnCertificates(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = tempfile.TemporaryDirectory(prefix="dlog-certificates.")
        cls.addClassCleanup(folder.cleanup)
        cls.folder = Path(folder.name)
        cls.shell(ISSUE + LOGIN)

    @classmethod
    def shell(cls, script):
        script = f"set -euf -o pipefail\n{TOOLS}\n{script}"
        ran = subprocess.run(["bash", "-c", script], cwd=cls.folder, capture_output=True, text=True, check=False)
        assert ran.returncode == 0, script + ran.stderr

    def said(self, line, code):
        command = [DLOG, *line.split()]
        ran = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        self.assertEqual(ran.returncode, code, ran.stderr)
        return ran.stderr

    def test_librdkafka_connects_below_an_intermediate_and_its_root_issues_no_admins(self):
        # As an editor on Windows saves them.
        self.shell(r"cp -r own marked; sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' marked/{ca.crt,tls.crt,tls.key}")
        nodes = Nodes(1, lambda _: ("--certs", self.folder / "marked"))
        self.addCleanup(nodes.stop)
        admin, login = ("--login", self.folder / "anna.login"), self.folder / "shop.login"
        dlog(nodes.servers, "topic", "create", "orders", *admin)
        dlog(nodes.servers, "user", "create", "shop", "--write", "orders", "--save", login, *admin)
        settings = json.loads(
            dlog(nodes.servers, "login", "show", "--for", "librdkafka", "-o", "json", "--login", login)
        )
        self.assertEqual(Confluent("").write("orders", [(None, b"hello", None, None)], **settings), [])
        self.assertEqual(dlog(nodes.servers, "consume", "orders", *admin), b"hello\n")

        rootless, errors = self.folder / "rootless.login", []
        rootless.write_text(re.sub(r"root = '''.*?'''", "", login.read_text(), flags=re.DOTALL))
        self.assertIn("also needs its root", self.said("login show --for librdkafka --login rootless.login", 0))
        self.assertEqual(self.said("login show --for librdkafka --login shop.login", 0), "")
        without = {"ssl.ca.location": str(rootless), "error_cb": errors.append, "log_level": 0}
        producer = confluent_kafka.Producer({**settings, **without})
        until(lambda: producer.poll(0.05) and "certificate verify failed" in str(errors), "librdkafka refuses", pause=0)

        by_root = TOOLS.replace("own/ca.crt", "root.crt").replace("own-ca.key", "root.key")
        self.shell(f"{by_root}\nissue eve clientAuth DNS:admin.dlog.internal\n{LOGIN.replace('anna', 'eve')}")
        said = self.said(f"topic list --login eve.login --server {nodes.servers} --timeout 500ms", 1)
        self.assertIn(
            'nodes may refuse eve.login: the certificate: its chain ends at the issuer "CN=Example root"', said
        )

    def test_each_mistake_is_named(self):
        for mistake, words in MISTAKES.items():
            with self.subTest(mistake):
                self.shell(f"rm -rf bad; cp -r own bad; {mistake}")
                said = self.said("serve --name n1 --data-dir unused --certs bad", 2)
                self.assertIn(words, said)
                self.assertNotIn("dlog --help", said)
        self.shell("cp -r own issuing; cp own-ca.key issuing/ca.key")
        self.assertIn("a CA of your own", self.said("cert admin issuing bob", 1))
