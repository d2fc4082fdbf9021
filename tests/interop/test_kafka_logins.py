"""Kafka's clients log in with passwords and JWTs. long_logins.py has more clients, and a real provider."""

import base64
import json
import shutil
import ssl
import tempfile
import time
import unittest

import confluent_kafka
from confluent_kafka import admin
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from kafka_clients import TIMEOUT, Aio, Confluent, Kcat, Python
from nodes import SecuredNodes, until

ISSUER, PASSWORD = "https://127.0.0.1", "pä55, with=signs"
RECORD = [(b"key", b"value", [], None)]


def encoded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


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
        expiries, errors, stats = [], [], []

        def jwt(_):
            expiries.append(time.time() + 5)
            parts = {"alg": "RS256"}, {"iss": ISSUER, "aud": "dlog", "azp": "shop", "exp": expiries[-1]}
            signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
            return f"{signed}.{encoded(self.key.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))}", expiries[
                -1
            ]

        settings = self.settings("OAUTHBEARER", None) | {"enable.idempotence": True, "statistics.interval.ms": 200}
        producer = confluent_kafka.Producer(settings, oauth_cb=jwt, stats_cb=stats.append)
        # By the fourth JWT, the first has expired, and so have its five seconds of grace.
        while len(expiries) < 4:
            producer.produce("t", b"x", on_delivery=lambda error, _: errors.append(error))
            self.assertEqual(producer.flush(TIMEOUT), 0)
            producer.poll(0.05)
        self.assertEqual(set(errors), {None})
        [node] = [broker for broker in json.loads(stats[-1])["brokers"].values() if broker["nodeid"] > 0]
        self.assertGreater(node["req"]["SaslAuthenticate"], node["connects"])
        print(f"{node['req']['SaslAuthenticate']} logins on {node['connects']} connections")
