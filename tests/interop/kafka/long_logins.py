"""Java, librdkafka and franz-go by each mechanism, with a real OIDC provider: `scripts/test/kafka.sh logins`."""

import contextlib
import os
import shutil
import subprocess
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import real_kafka
from kafka_clients import GO_CLIENTS, JAVA_CLIENTS, Confluent
from nodes import SecuredNodes, free_ports, until

USER, SECRET = "shop", "a-secret"
CERTIFICATES = f"""
new="openssl req -x509 -newkey rsa:2048 -noenc"
$new -subj /CN=users -keyout ca.key -out users-ca.crt
$new -subj /O=example/CN={USER} -CA users-ca.crt -CAkey ca.key -addext basicConstraints=CA:false -keyout key -out crt
cat key crt >user.pem
"""
PACKAGE = "org.apache.kafka.common.security"


class Logins(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        stack, [port] = cls.enterClassContext(contextlib.ExitStack()), free_ports(1)
        folder, issuer = Path(stack.enter_context(tempfile.TemporaryDirectory())), f"http://127.0.0.1:{port}"
        command = "node", Path(__file__).with_name("oidc_provider.js"), str(port), USER, SECRET
        real_kafka.start(stack, folder / "log", *command, env=os.environ | {"NODE_PATH": os.environ["DLOG_KAFKA_NODE"]})
        until(lambda: "listening" in (folder / "log").read_text(), "the provider starts")
        cls.nodes = SecuredNodes(3, with_certs=True, flags=["--oidc-issuer", issuer, "--oidc-audience", "dlog"])
        stack.callback(cls.nodes.stop)
        cls.nodes.admin(f"user create {USER} --no-token --write * --read *")
        cls.nodes.admin(f"user password {USER}", SECRET.encode())
        subprocess.run(["sh", "-ec", CERTIFICATES], cwd=folder, check=True, capture_output=True)
        for name in cls.nodes.addresses:
            shutil.copy(folder / "users-ca.crt", cls.nodes.folder / "certs" / name)
            cls.nodes.start_again(cls.nodes.kill(name))
        cls.ca, cls.own, cls.endpoint = f"{cls.nodes.folder}/certs/ca.crt", f"{folder}/user.pem", f"{issuer}/token"
        os.environ["JAVA_TOOL_OPTIONS"] = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={cls.endpoint}"

    def for_librdkafka(self, mechanism):
        """The program in Go takes these too."""
        if mechanism == "SSL":
            own = {"ssl.certificate.location": self.own, "ssl.key.location": self.own}
        elif mechanism == "OAUTHBEARER":
            own = {"method": "oidc", "client.id": USER, "client.secret": SECRET, "token.endpoint.url": self.endpoint}
            own = {f"sasl.oauthbearer.{name}": value for name, value in own.items()}
        else:
            own = {"sasl.username": USER, "sasl.password": SECRET}
        return own | {"ssl.ca.location": self.ca}

    def for_java(self, mechanism):
        if mechanism == "SSL":
            own = {"ssl.keystore.type": "PEM", "ssl.keystore.location": self.own}
        elif mechanism == "OAUTHBEARER":
            prefix = f"{PACKAGE}.oauthbearer.OAuthBearerLogin"
            own = {
                "sasl.jaas.config": f'{prefix}Module required clientId="{USER}" clientSecret="{SECRET}";',
                "sasl.login.callback.handler.class": f"{prefix}CallbackHandler",
                "sasl.oauthbearer.token.endpoint.url": self.endpoint,
            }
        else:
            module = "plain.Plain" if mechanism == "PLAIN" else "scram.Scram"
            own = {"sasl.jaas.config": f'{PACKAGE}.{module}LoginModule required username="{USER}" password="{SECRET}";'}
        return own | {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.ca}

    def write(self, mechanism, count):
        def records():
            for number in range(count):
                yield b"key", b"%d" % number, [], None
                time.sleep(0.01)

        protocol = (
            {"security.protocol": "SSL"}
            if mechanism == "SSL"
            else {"security.protocol": "SASL_SSL", "sasl.mechanism": mechanism}
        )
        for kind in (JAVA_CLIENTS[-1], Confluent, GO_CLIENTS[0]):
            with self.subTest(mechanism=mechanism, client=kind.name):
                topic, own = (
                    f"{mechanism}-{kind.name}",
                    self.for_java if kind in JAVA_CLIENTS else self.for_librdkafka,
                )
                self.nodes.admin(f"topic create {topic}")
                settings, client = protocol | own(mechanism), kind(self.nodes.servers)
                values = [b"%d" % number for number in range(count)]
                with ThreadPoolExecutor() as pool:
                    writing = pool.submit(client.write, topic, records(), **settings)
                    # test_kafka_logins.py has librdkafka's consumer.
                    if kind is not Confluent:
                        read = client.read(topic, "earliest", count, *map("=".join, settings.items()))
                        self.assertEqual([value for _, _, value, _ in read], values)
                self.assertEqual(writing.result(), [])
                self.assertEqual(self.nodes.admin(f"consume {topic}").encode().split(), values)

    def test_passwords_and_certificates(self):
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "SSL"):
            self.write(mechanism, 3)

    def test_producers_and_consumers_outlive_their_jwts(self):
        self.write("OAUTHBEARER", 2000)
        self.assertNotIn("has expired", "".join(self.nodes.log(name).read_text() for name in self.nodes.addresses))
