"""Clients outside Kubernetes, declared resources, zones and security contexts. CI runs this file."""

import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from balancer import Balancer
from chart import HelmError, Object, lint, render
from pods import DEADLINE, DLOG, Pods

OUTSIDE = "kafka.example.com"
LISTENER: Object = {"name": "external", "port": 9094, "type": "LoadBalancer", "hosts": ["a", "b:443", "c"]}
WITHOUT_TLS: list[Object] = [
    {"name": name, "port": port, "type": "ClusterIP", "protocol": protocol, "hosts": [f"127.0.0.1:{i}" for i in "123"]}
    for name, port, protocol in [("sasl", 9095, "SASL_PLAINTEXT"), ("plain", 9096, "PLAINTEXT")]
]
APPLY: Object = {
    "topics": {"orders": {"partitions": 3, "config": {"retention.ms": 604800000, "segment": {"bytes": "1GiB"}}}},
    "queues": {"mailer": {"topics": ["orders"]}},
    "users": {
        "shop": {"write": ["orders"], "read": ["orders"], "passwordSecret": {"name": "shop"}},
        "ANONYMOUS": {"read": ["orders"]},
    },
}
ALL: Object = {
    "listeners": [LISTENER],
    "apply": APPLY,
    "rackFromZone": True,
    "tls.publicSecret": "public",
    "tls.usersCaSecret": "users-ca",
    "sql.enabled": True,
}


def pod_specs(objects: dict[str, Object]) -> list[Object]:
    return [each["spec"]["template"]["spec"] for each in objects.values() if "template" in each.get("spec", {})]


class Rendering(unittest.TestCase):
    def test_lint_passes(self) -> None:
        lint(ALL)

    def test_an_upgrade_that_lacks_the_new_values_changes_nothing(self) -> None:
        new = ["listeners", "apply", "rackFromZone", "podSecurityContext", "containerSecurityContext"]
        objects = render(dict.fromkeys([*new, "tls.publicSecret", "tls.usersCaSecret"]))
        self.assertEqual(objects, render({}))
        pod = objects["StatefulSet/dlog"]["spec"]["template"]["spec"]
        self.assertEqual(
            pod["securityContext"],
            {
                "runAsNonRoot": True,
                "runAsUser": 7411,
                "runAsGroup": 7411,
                "fsGroup": 7411,
                "fsGroupChangePolicy": "OnRootMismatch",
                "seccompProfile": {"type": "RuntimeDefault"},
            },
        )
        self.assertEqual(
            pod["containers"][0]["securityContext"],
            {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}},
        )
        self.assertIn("--listen=0.0.0.0:7411", pod["containers"][0]["args"])
        self.assertNotIn("DLOG_RACK", json.dumps(objects))
        self.assertNotIn("Job/dlog-apply", objects)

    def test_security_contexts_reach_every_pod_key_by_key(self) -> None:
        given = {"runAsUser": "", "runAsGroup": None, "fsGroup": 0}
        pods = pod_specs(render({**ALL, "podSecurityContext": given, "containerSecurityContext.privileged": False}))
        self.assertEqual(len(pods), 4)
        for pod in pods:
            self.assertEqual(pod["securityContext"].keys() & given.keys(), {"fsGroup"})
            self.assertEqual((pod["securityContext"]["fsGroup"], pod["securityContext"]["runAsNonRoot"]), (0, True))
            for container in pod["containers"] + pod.get("initContainers", []):
                context = container["securityContext"]
                self.assertEqual((context["privileged"], context["readOnlyRootFilesystem"]), (False, True))

    def test_each_type_of_service_has_the_port_that_clients_are_given(self) -> None:
        hosts = ["h:31000", "h:31001", "h:31002"]
        for kind, port, node_port in [
            ("LoadBalancer", 31001, None),
            ("NodePort", 9094, 31001),
            ("ClusterIP", 9094, None),
        ]:
            objects = render({"listeners": [{**LISTENER, "type": kind, "hosts": hosts}]})
            [own] = objects["Service/dlog-external-1"]["spec"]["ports"]
            self.assertEqual((own["port"], own.get("nodePort")), (port, node_port), kind)
            annotations = objects["StatefulSet/dlog"]["spec"]["template"]["metadata"]["annotations"]
            self.assertIn(':7411","h:31001"]', annotations["dlog/settings-1"])

    def test_the_job_is_absent_under_maintenance_and_restarts_no_node(self) -> None:
        objects = render({"apply": APPLY})
        self.assertEqual(objects["StatefulSet/dlog"], render({})["StatefulSet/dlog"])
        self.assertNotIn("--yes", json.dumps(objects["Job/dlog-apply"]))
        self.assertIn("--yes", json.dumps(render({"apply": APPLY | {"confirm": True}})["Job/dlog-apply"]))
        self.assertNotIn("Job/dlog-apply", render({"apply": APPLY, "maintenance": True}))

    def test_a_pod_without_a_zone_does_not_start(self) -> None:
        [check] = render(ALL)["StatefulSet/dlog"]["spec"]["template"]["spec"]["initContainers"]
        [variable] = check["env"]
        for zone, fails in [("", True), ("zone-a", False)]:
            ran = subprocess.run(check["command"], env={variable["name"]: zone}, capture_output=True, text=True)
            self.assertEqual((ran.returncode != 0, "needs Kubernetes 1.35" in ran.stderr), (fails, fails))

    def test_values_that_cannot_work_are_refused(self) -> None:
        for values, named in [
            ({"listeners": [LISTENER], "insecure": True}, "anyone outside"),
            ({"listeners": [LISTENER], "replicas": 4}, "one for each of 4 pods"),
            ({"listeners": [LISTENER], "settings.advertise": "a:1"}, "listen or advertise"),
            ({"listeners": [LISTENER, LISTENER]}, "the name external is taken"),
            ({"listeners": [{**LISTENER, "port": 7412}]}, "the port 7412 is taken"),
            ({"listeners": [{**LISTENER, "type": "NodePort"}]}, "write a as HOST:NODEPORT"),
            ({"listeners": [{**LISTENER, "hosts": ["a", "b", "a:9094"]}]}, "a:9094 twice"),
            ({"listeners": [{**LISTENER, "tls": False}]}, "tls"),
            ({"tls.publicSecret": "public", "insecure": True}, "turns TLS off"),
            ({"apply": APPLY, "insecure": True}, "apply.users"),
            ({"apply.topic.orders": {}}, "topic"),
            ({"apply.users.shop.password": "secret"}, "comes from passwordSecret"),
            ({"apply.users.shop.password-file": "file"}, "comes from passwordSecret"),
            ({"apply.topics.t.config": {"retention.ms": 2**63 - 1}}, "put it in quotes"),
            ({"podSecurityContext.enabled": False}, "has no key enabled"),
            ({"listeners": [{**LISTENER, "hosts": ["a", "b", "c:99999"]}]}, "no valid port"),
            ({"listeners": [{**LISTENER, "type": "NodePort", "hosts": ["a:1", "b:2", "c:1"]}]}, "of its own"),
            ({"listeners": [{**LISTENER, "bootstrapNodePort": 31000}]}, "has no bootstrapNodePort"),
            ({"listeners": [{**LISTENER, "annotationsOf": {"kafka-0": {}}}]}, "a pod like dlog-0"),
            ({"listeners": [{**LISTENER, "protocol": "PLAINTEXT"}]}, "anonymous_listener: PLAINTEXT"),
            ({"listeners": [LISTENER], "settings.anonymous_listener": "external"}, "protocol: PLAINTEXT"),
            ({"listeners": [LISTENER], "settings.plain_without_tls": True}, "protocol: SASL_PLAINTEXT"),
            ({"rackFromZone": True, "settings.rack": "a"}, "rackFromZone"),
            ({"rackFromZone": True, "podSettings.dlog-2.rack": "a"}, "rackFromZone"),
            ({"rackFromZone": True, "extraEnv": [{"name": "DLOG_RACK", "value": "a"}]}, "rackFromZone"),
        ]:
            with self.subTest(values), self.assertRaisesRegex(HelmError, named):
                render(values)


def run(*command: str | Path, stdin: str = "") -> str:
    ran = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=DEADLINE)
    assert ran.returncode == 0, f"{command}:\n{ran.stderr}"
    return ran.stdout


def certificate(folder: Path, name: str, *flags: str | Path) -> Path:
    """Makes tls.crt and tls.key in a new folder. Without flags it is a CA, and also has ca.crt."""
    folder.mkdir()
    key, made = folder / "tls.key", folder / "tls.crt"
    run(
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-noenc",
        "-subj",
        f"/CN={name}",
        "-keyout",
        key,
        "-out",
        made,
        *flags,
    )
    (folder / "ca.crt").write_bytes(made.read_bytes())
    return folder


def signed_by(ca: Path) -> list[str | Path]:
    return ["-CA", ca / "tls.crt", "-CAkey", ca / "tls.key", "-addext", "basicConstraints=CA:false"]


def outside(folder: Path) -> list[str | Path]:
    """The beginning of a command for which the outside name is loopback. The nodes' certificates have localhost."""
    (folder / "hosts").write_text(f"127.0.0.1 {OUTSIDE}\n")
    namespace = ["unshare", "--mount"] + ([] if os.geteuid() == 0 else ["--map-root-user"])
    return [*namespace, "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', folder / "hosts"]


class Running(unittest.TestCase):
    def create_secrets(self, pods: Pods) -> None:
        folder, certs = pods.folder, pods.folder / "certs"
        run(
            DLOG, "cert", "new", certs, "--initial-cluster", ",".join(f"dlog-{i}={pods.host(i)}:7412" for i in range(3))
        )
        pods.secrets = {"dlog-admin": certs, **{f"dlog-tls-{i}": certs / f"dlog-{i}" for i in range(3)}}
        public = [*signed_by(certificate(folder / "public-ca", "Public")), "-addext", f"subjectAltName=DNS:{OUTSIDE}"]
        pods.secrets["public"] = certificate(folder / "public", OUTSIDE, *public)
        pods.secrets["users-ca"] = certificate(folder / "users-ca", "Users")
        pods.secrets["shop"] = certificate(folder / "shop", "shop", *signed_by(folder / "users-ca"))
        (folder / "shop/password").write_text("from a Secret\n")

    def test_a_declared_user_writes_and_reads_from_outside(self) -> None:
        temporary = tempfile.TemporaryDirectory(prefix="dlog-helm.")
        self.addCleanup(temporary.cleanup)
        folder = Path(temporary.name)
        balancers = {f"dlog-external{end}": Balancer() for end in ["-0", "-1", "-2", ""]}
        for balancer in balancers.values():
            self.addCleanup(balancer.close)
        *hosts, bootstrap = [f"{OUTSIDE}:{balancer.port}" for balancer in balancers.values()]
        listeners = [{**LISTENER, "hosts": hosts}, *WITHOUT_TLS]
        values = {**ALL, "listeners": listeners, "settings.shards": 1}
        values |= {"settings.plain_without_tls": True, "settings.anonymous_listener": "PLAINTEXT"}
        pods = Pods(folder, render(values))
        self.addCleanup(pods.kill_all)
        self.create_secrets(pods)
        pods.zones = {f"dlog-{i}": f"zone-{i}" for i in range(3)}
        for ordinal in range(3):
            pods.start(ordinal)
        for ordinal in range(3):
            pods.wait_for(ordinal, "livenessProbe")
        for service, balancer in balancers.items():
            balancer.target = pods.behind(service)

        for says in ["user shop: set password", "nothing to change"]:
            ran = pods.run_job("dlog-apply")
            self.assertEqual(ran.returncode, 0, ran.stderr)
            self.assertIn(says, ran.stderr)
        config = json.loads(pods.admin("topic", "describe", "orders", "-o", "json").stdout)["config"]
        self.assertEqual((config["retention.ms"], config["segment.bytes"]), ("604800000", "1073741824"))
        nodes = json.loads(pods.admin("cluster", "health", "--wait", "-o", "json").stdout)["nodes"]
        self.assertEqual({node["name"]: node["rack"] for node in nodes}, pods.zones)

        # This client trusts only the public CA, and knows only the outside name.
        settings = ["security.protocol=SASL_SSL", f"ssl.ca.location={folder}/public-ca/ca.crt"]
        settings += ["sasl.mechanism=SCRAM-SHA-512", "sasl.username=shop", "sasl.password=from a Secret"]
        settings += ["broker.address.family=v4", "ssl.endpoint.identification.algorithm=https"]
        kcat = [*outside(folder), "kcat", "-b", bootstrap, "-m", "60", "-t", "orders"]
        kcat += [f"-X{setting}" for setting in settings]
        brokers = json.loads(run(*kcat, "-L", "-J"))["brokers"]
        self.assertEqual(sorted(broker["name"] for broker in brokers), sorted(hosts))
        for partition in "012":
            run(*kcat, "-P", "-p", partition, stdin=f"{partition}\n")
        self.assertEqual(sorted(run(*kcat, "-C", "-e", "-q").split()), ["0", "1", "2"])

        # Inside, it logs in by its certificate. A loopback address stands for the pod's name there.
        settings = ["security.protocol=SSL", f"ssl.ca.location={folder}/certs/ca.crt"]
        settings += [f"ssl.certificate.location={folder}/shop/tls.crt", f"ssl.key.location={folder}/shop/tls.key"]
        settings += ["ssl.endpoint.identification.algorithm=none"]
        inside = run("kcat", "-b", f"{pods.address(0)}:7411", "-m", "60", "-L", *(f"-X{each}" for each in settings))
        self.assertIn('topic "orders"', inside)

        settings = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=shop"]
        for service, flags in [("dlog-sasl-0", [*settings, "sasl.password=from a Secret"]), ("dlog-plain-0", [])]:
            host, port = pods.behind(service)
            listed = run("kcat", "-b", f"{host}:{port}", "-m", "60", "-L", *(f"-X{flag}" for flag in flags))
            self.assertIn('topic "orders"', listed)

        pods.objects = render({**values, "apply": {"topics": {"orders": {"partitions": 4}}}})
        ran = pods.run_job("dlog-apply")
        self.assertEqual((ran.returncode, "needs --yes" in ran.stderr), (2, True), ran.stderr)
