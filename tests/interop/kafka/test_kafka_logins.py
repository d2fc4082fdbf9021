"""Kafka's clients log in with passwords and JWTs. long_logins.py has more clients, and a real provider."""

import base64
import functools
import http.server
import json
import shutil
import ssl
import tempfile
import threading
import time
import unittest
from pathlib import Path
from unittest import mock

import confluent_kafka
from confluent_kafka import admin
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
from kafka_clients import TIMEOUT, Aio, Confluent, Kcat, Python
from nodes import SecuredNodes, new_certificates, until

ISSUER, PASSWORD = "https://127.0.0.1", "pä55, with=signs"
RECORD = [(b"key", b"value", [], None)]


def encoded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def signed(algorithm, claims, sign):
    text = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": algorithm}, {"aud": "dlog"} | claims))
    return f"{text}.{encoded(sign(text.encode()))}"


class Logins(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.key, keys = rsa.generate_private_key(65537, 2048), tempfile.NamedTemporaryFile("w")  # noqa: SIM115
        cls.addClassCleanup(keys.close)
        modulus = cls.key.public_key().public_numbers().n.to_bytes(256, "big")
        print(json.dumps({"keys": [{"kty": "RSA", "e": "AQAB", "n": encoded(modulus)}]}), file=keys, flush=True)
        flags = f"--oidc-issuer {ISSUER} --oidc-audience dlog --oidc-jwks {keys.name} --oidc-user-claim azp"
        cls.nodes = SecuredNodes(1, with_certs=True, flags=flags.split())
        cls.addClassCleanup(cls.nodes.stop)
        cls.nodes.admin("topic create t")
        cls.nodes.admin("user create shop --no-token --write t --read t")
        cls.nodes.admin("user password shop", PASSWORD.encode())
        cls.ca = str(cls.nodes.folder / "certs/ca.crt")

    def settings(self, mechanism, user="shop", password=PASSWORD):
        tls = {"bootstrap.servers": self.nodes.servers, "security.protocol": "SASL_SSL", "ssl.ca.location": self.ca}
        return (
            tls | {"sasl.mechanism": mechanism} | ({"sasl.username": user, "sasl.password": password} if user else {})
        )

    def test_each_client_by_each_mechanism(self):
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            in_python = {
                "security_protocol": "SASL_SSL",
                "ssl_context": ssl.create_default_context(cafile=self.ca),
                "sasl_mechanism": mechanism,
                "sasl_plain_username": "shop",
                "sasl_plain_password": PASSWORD,
            }
            for client in [Confluent, Python, Aio] + [Kcat] * bool(shutil.which("kcat")):
                with self.subTest(mechanism=mechanism, client=client.name):
                    settings = in_python if client in (Python, Aio) else self.settings(mechanism)
                    self.assertEqual(client(self.nodes.servers).write("t", RECORD, **settings), [])

    def test_an_admin_client_makes_a_user(self):
        client = admin.AdminClient(self.nodes.user("boss", "--role admin"))
        grant = admin.AclBinding("TOPIC", "t", "LITERAL", "User:new.app", "*", "WRITE", "ALLOW")
        client.create_acls([grant])[grant].result(TIMEOUT)
        info = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_256, 4096)
        client.alter_user_scram_credentials([admin.UserScramCredentialUpsertion("new.app", info, b"x")])[
            "new.app"
        ].result(TIMEOUT)
        self.assertEqual(sorted(client.describe_user_scram_credentials().result(TIMEOUT)), ["new.app", "shop"])
        self.assertEqual(Confluent("").write("t", RECORD, **self.settings("SCRAM-SHA-256", "new.app", "x")), [])
        errors = []
        wrong = confluent_kafka.Producer(self.settings("SCRAM-SHA-256", "new.app"), error_cb=errors.append, log_level=0)
        until(lambda: wrong.poll(0) and "wrong user name or password" in str(errors), "a refusal")

    def test_librdkafka_keeps_its_connections_over_short_jwts(self):
        expiries, errors, stats, assignments, read = [], [], [], [], []

        def jwt(_):
            expiries.append(time.time() + 5)
            claims = {"iss": ISSUER, "azp": "shop", "exp": expiries[-1]}
            sign = functools.partial(self.key.sign, padding=padding.PKCS1v15(), algorithm=hashes.SHA256())
            return signed("RS256", claims, sign), claims["exp"]

        settings = self.settings("OAUTHBEARER", None) | {"enable.idempotence": True, "statistics.interval.ms": 200}
        producer = confluent_kafka.Producer(settings, oauth_cb=jwt, stats_cb=stats.append)
        in_group = {"group.id": "shop", "auto.offset.reset": "earliest"}
        consumer = confluent_kafka.Consumer(self.settings("OAUTHBEARER", None) | in_group, oauth_cb=jwt)
        self.addCleanup(consumer.close)
        consumer.subscribe(["t"], on_assign=lambda _, partitions: assignments.append(partitions))

        def count_read():
            """It doesn't wait, because each client renews its JWT only while it is polled."""
            while (message := consumer.poll(0)) is not None:
                self.assertIsNone(message.error())
                read.append(message.value())
            return read.count(b"x")

        # By each client's fourth JWT, its first has expired, and so have its five seconds of grace.
        while len(expiries) < 8:
            producer.produce("t", b"x", on_delivery=lambda error, _: errors.append(error))
            self.assertEqual(producer.flush(TIMEOUT), 0)
            producer.poll(0.05)
            count_read()
        until(lambda: count_read() == len(errors), "all records are read")
        self.assertEqual((set(errors), len(assignments)), ({None}, 1))
        [node] = [broker for broker in json.loads(stats[-1])["brokers"].values() if broker["nodeid"] > 0]
        self.assertGreater(node["req"]["SaslAuthenticate"], node["connects"])
        print(f"{node['req']['SaslAuthenticate']} logins on {node['connects']} connections")


class ProviderWithTls(unittest.TestCase):
    def setUp(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        new_certificates(folder / "certs")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(folder / "certs/n1/tls.crt", folder / "certs/n1/tls.key")
        files = functools.partial(http.server.SimpleHTTPRequestHandler, directory=folder)
        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), files))
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        self.issuer, self.ca = f"https://127.0.0.1:{server.server_port}", str(folder / "certs/ca.crt")
        self.key = ec.generate_private_key(ec.SECP384R1())
        point = {
            name: encoded(getattr(self.key.public_key().public_numbers(), name).to_bytes(48, "big")) for name in "xy"
        }
        (folder / "keys").write_text(json.dumps({"keys": [{"kty": "EC", "crv": "P-384"} | point]}))
        (folder / ".well-known").mkdir()
        discovery = {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys"}
        (folder / ".well-known/openid-configuration").write_text(json.dumps(discovery))

    def start(self, *flags):
        nodes = SecuredNodes(1, True, ("--oidc-issuer", self.issuer, "--oidc-audience", "dlog", *flags))
        self.addCleanup(nodes.stop)
        return nodes

    def jwt(self, _):
        def sign(text):
            numbers = utils.decode_dss_signature(self.key.sign(text, ec.ECDSA(hashes.SHA384())))
            return b"".join(number.to_bytes(48, "big") for number in numbers)

        expiry = time.time() + 3600
        return signed("ES384", {"iss": self.issuer, "sub": "shop", "exp": expiry}, sign), expiry

    def assert_logs_in(self, nodes):
        nodes.admin("topic create t")
        nodes.admin("user create shop --no-token --write t")
        tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(nodes.folder / "certs/ca.crt")}
        login = {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": self.jwt}
        self.assertEqual(Confluent(nodes.servers).write("t", RECORD, **tls, **login), [])

    def test_its_ca_is_in_a_flag(self):
        self.assert_logs_in(self.start("--oidc-ca", self.ca))

    def test_its_ca_is_one_of_the_system(self):
        with mock.patch.dict("os.environ", SSL_CERT_FILE=self.ca):
            self.assert_logs_in(self.start())

    def test_its_ca_is_unknown(self):
        nodes = self.start()
        until(lambda: "oidc_unusable" in nodes.admin("cluster health"), "a warning")
        self.assertIn("UnknownIssuer", nodes.log("n1").read_text())
