"""The Helm chart renders consistent objects, and nodes that are started from them form a cluster."""

import json
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from chart import CHART, HelmError, Object, helm, lint, notes, parse_yaml, render
from pods import DEADLINE, DLOG, Pods, wait_until

# Takes the other branch of each optional part.
CUSTOM: Object = {
    "insecure": True,
    "admin.enabled": False,
    "sql.enabled": True,
    "sql.args": ["--queries=2"],
    "antiAffinity.required": False,
    "spreadOverZones": False,
    "listenAddress": "[::]",
    "image.tag": "custom",
    "imagePullSecrets": [{"name": "registry"}],
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"key": "dlog", "operator": "Exists"}],
    "podLabels": {"team": "data"},
    "persistence.storageClass": "fast",
    "persistence.journalSize": "2Gi",
    "serviceAccountName": "dlog",
    "tier.url": "s3://history/dlog",
    "tier.endpoint": "http://127.0.0.1:1",
    "tier.existingSecret": "store-keys",
}
SWITCHES = [
    "insecure",
    "maintenance",
    "rackFromZone",
    "spreadOverZones",
    "admin.enabled",
    "sql.enabled",
    "antiAffinity.required",
    "apply.confirm",
    "networkPolicy.enabled",
]


def dlog(*arguments: str | Path) -> str:
    return subprocess.run([DLOG, *arguments], env={}, check=True, capture_output=True, text=True).stdout


def template(values: Object) -> Object:
    return render(values)["StatefulSet/dlog"]["spec"]["template"]


class Rendering(unittest.TestCase):
    def test_lint_passes(self) -> None:
        lint({})
        lint(CUSTOM)

    def test_the_default_image_has_this_version(self) -> None:
        [container] = template({})["spec"]["containers"]
        self.assertEqual(container["image"], f"dlog:{dlog('--version').split()[1]}")

    def test_only_the_named_scrapers_reach_the_metrics(self) -> None:
        def ingress(values: Object) -> list[Object]:
            return render(values)["NetworkPolicy/dlog"]["spec"]["ingress"]

        to_all = {"ports": [{"port": 7411}, {"port": 7412}]}
        scrapers = [{"podSelector": {"matchLabels": {"app": "prometheus"}}}]
        self.assertEqual(ingress({}), [to_all])
        self.assertEqual(
            ingress({"networkPolicy.metricsFrom": scrapers}), [to_all, {"ports": [{"port": 7413}], "from": scrapers}]
        )
        self.assertNotIn("NetworkPolicy/dlog", render({"networkPolicy.enabled": False}))

    def test_selectors_match_the_nodes_and_not_the_admin_pod(self) -> None:
        objects = render({})
        nodes = objects["StatefulSet/dlog"]["spec"]
        admin = objects["Deployment/dlog-admin"]["spec"]["template"]
        [apart] = nodes["template"]["spec"]["affinity"]["podAntiAffinity"][
            "requiredDuringSchedulingIgnoredDuringExecution"
        ]
        for selector in [
            nodes["selector"]["matchLabels"],
            apart["labelSelector"]["matchLabels"],
            objects["Service/dlog"]["spec"]["selector"],
            objects["Service/dlog-nodes"]["spec"]["selector"],
            objects["PodDisruptionBudget/dlog"]["spec"]["selector"]["matchLabels"],
        ]:
            self.assertTrue(selector.items() <= nodes["template"]["metadata"]["labels"].items(), selector)
            self.assertFalse(selector.items() <= admin["metadata"]["labels"].items(), selector)

    def test_pods_find_each_other_before_they_are_ready(self) -> None:
        objects = render({})
        nodes = objects["StatefulSet/dlog"]["spec"]
        service = objects[f"Service/{nodes['serviceName']}"]["spec"]
        self.assertEqual(nodes["podManagementPolicy"], "Parallel")
        self.assertEqual((service["clusterIP"], service["publishNotReadyAddresses"]), ("None", True))

    def test_no_update_stops_a_node_by_itself(self) -> None:
        self.assertEqual(render({})["StatefulSet/dlog"]["spec"]["updateStrategy"], {"type": "OnDelete"})

    def test_settings_restart_the_pods_and_the_member_list_does_not(self) -> None:
        default = template({})
        self.assertEqual(template({"initialNodes": 0}), default)
        self.assertNotEqual(template({"settings.http": "api"}), default)

    def test_a_setting_that_is_null_is_left_out(self) -> None:
        self.assertEqual(render({"settings": {"disk_reserve": None}}), render({}))

    def test_a_version_with_a_commit_gives_valid_labels(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            helm("package", CHART, "--version", "1.0.0+" + "0a" * 40, "--destination", folder)
            [package] = Path(folder).iterdir()
            for each in render({}, package).values():
                self.assertRegex(each["metadata"]["labels"]["helm.sh/chart"], r"^dlog-1\.0\.0_\w{52}$")

    def test_the_notes_warn_of_unknown_values_and_only_of_those(self) -> None:
        self.assertNotIn("WARNING", notes(CUSTOM))
        said = notes({"replica": 5, "persistence.storageClassName": "fast", "tls.publicSecrets": "x"})
        self.assertIn("ignores them: replica, persistence.storageClassName, tls.publicSecrets.", said)
        self.assertIn("512Mi or more", notes({"resources.limits.memory": "128Mi"}))
        self.assertIn("form no new cluster", notes({"initialNodes": 0}))

    def test_the_manuals_values_are_known(self) -> None:
        page = (CHART.parents[2] / "docs/operating/kubernetes.md").read_text()
        for values in parse_yaml("\n---\n".join(re.findall(r"```yaml\n(.*?)```", page, re.DOTALL))):
            self.assertNotIn("ignores them", notes(values | {"image.repository": "dlog"}))

    def test_optional_values_reach_the_pod(self) -> None:
        objects = render(CUSTOM)
        nodes = objects["StatefulSet/dlog"]["spec"]
        pod = nodes["template"]["spec"]
        for key in ["imagePullSecrets", "nodeSelector", "tolerations", "serviceAccountName"]:
            self.assertEqual(pod[key], CUSTOM[key])
        self.assertIn("--listen=[::]:7411", pod["containers"][0]["args"])
        self.assertEqual([claim["spec"]["storageClassName"] for claim in nodes["volumeClaimTemplates"]], ["fast"] * 2)
        self.assertNotIn("Deployment/dlog-admin", objects)

    def test_a_bucket_gets_its_keys_from_a_secret(self) -> None:
        [container] = template(CUSTOM)["spec"]["containers"]
        self.assertLessEqual({"--tier=s3://history/dlog", "--tier-endpoint=http://127.0.0.1:1"}, {*container["args"]})
        self.assertEqual(container["envFrom"], [{"secretRef": {"name": "store-keys"}}])
        self.assertNotIn("--tier", json.dumps(template({})))

    def test_values_that_cannot_work_are_refused(self) -> None:
        for values, named in [
            ({"image.repository": ""}, "image.repository"),
            ({"replicas": 1}, "initialNodes is greater"),
            ({"replicas": 1, "initialNodes": 0}, "set initialNodes to 1"),
            ({"removePods": ["dlog-2"]}, "removePods names dlog-2, which stays"),
            ({"tier.url": "history"}, "tier.url"),
            ({"tier.url": "file:///mnt/history"}, "tier.existingClaim"),
            ({"tier.credentials": "keys"}, "tier.credentials"),
            ({"tier.bucket": "history"}, "bucket"),
        ]:
            with self.assertRaisesRegex(HelmError, named):
                render(values)

    def test_a_switch_in_quotes_is_true_or_refused(self) -> None:
        switches = re.findall(r"^ *(\w+): (?:true|false)$", (CHART / "values.yaml").read_text(), re.MULTILINE)
        self.assertCountEqual(switches, [name.split(".")[-1] for name in SWITCHES], "a new switch joins SWITCHES")
        for texts, meaning in [(["true", "Yes", "ON", "1"], True), ([""], False)]:
            wanted = render(dict.fromkeys(SWITCHES, meaning))
            for text in texts:
                self.assertEqual(render(dict.fromkeys(SWITCHES, text)), wanted, text)
        for name in SWITCHES:
            for text in ["false", "No", "0", "enabled"]:
                with self.assertRaisesRegex(HelmError, f'{name} is "{text}", but must be true or false'):
                    render({name: text})
        with self.assertRaisesRegex(HelmError, "has run without TLS"):
            render({"insecure": "false"})


class Running(unittest.TestCase):
    def install(self, values: Object) -> None:
        folder = tempfile.TemporaryDirectory(prefix="dlog-helm.")
        self.addCleanup(folder.cleanup)
        self.pods = Pods(Path(folder.name), render(values))
        self.addCleanup(self.pods.kill_all)

    def admin(self, *arguments: str, stdin: str = "") -> str:
        ran = self.pods.admin(*arguments, stdin=stdin)
        self.assertEqual(ran.returncode, 0, f"dlog {' '.join(arguments)}:\n{ran.stdout}{ran.stderr}")
        return ran.stdout

    def form_and_write(self) -> None:
        self.pods.start(0)
        self.pods.wait_for(0, "livenessProbe")
        self.assertEqual(self.pods.probe(0, "readinessProbe"), 503, "it waits for the others")
        self.pods.start(1)
        self.pods.start(2)
        self.pods.wait_until_ready()
        self.admin("cluster", "health", "--wait")
        self.admin("topic", "create", "orders")
        self.admin("produce", "orders", stdin="hello\n")
        self.assertEqual(self.admin("consume", "orders", "--node", "dlog-2"), "hello\n")

    def test_with_certificates_a_cluster_forms_and_grows(self) -> None:
        self.install({})
        pods, certs = self.pods, self.pods.folder / "certs"
        dlog("cert", "new", certs, "--initial-cluster", ",".join(f"dlog-{i}={pods.host(i)}:7412" for i in range(3)))
        pods.secrets = {"dlog-admin": certs, **{f"dlog-tls-{i}": certs / f"dlog-{i}" for i in range(4)}}
        self.form_and_write()
        with self.assertRaises(subprocess.CalledProcessError) as anonymous:
            dlog("topic", "list", "--server", f"{pods.address(0)}:7411")
        self.assertIn("login", anonymous.exception.stderr)

        dlog("cert", "node", certs, f"dlog-3={pods.host(3)}:7412")
        pods.objects = render({"replicas": 4})
        pods.start(3)
        pods.wait_until_ready()
        self.assertIn(f"{pods.address(3)}:7411", self.admin("node", "describe", "dlog-3"))

        dlog("cert", "server", certs, "sql", "--host", pods.address(9))
        pods.objects, pods.secrets["dlog-sql"] = render({"replicas": 4, "sql.enabled": True}), certs / "sql"
        pods.start(9, "Deployment/dlog-sql")
        [token] = re.findall(r"dlog_\w+", self.admin("user", "create", "analyst", "--read", "orders", "--save", "-"))
        url = f"postgresql://analyst:{token}@{pods.address(9)}:7414?sslmode=verify-full&sslrootcert={certs}/ca.crt"
        psql = ["psql", "-XAtc", "select _value from orders", url]
        wait_until("SQL answers", lambda: subprocess.run(psql, capture_output=True).stdout == b"hello\n")

    def test_without_certificates_a_cluster_forms_and_replaces_a_lost_volume(self) -> None:
        values = {"insecure": True, "settings.shards": 1, "podSettings.dlog-1.rack": "zone-b"}
        self.install(values)
        pods = self.pods
        # On loopback a node would start without the flag.
        self.assertIn("--insecure", pods.container["args"])
        self.form_and_write()
        nodes = json.loads(self.admin("cluster", "health", "--wait", "-o", "json"))["nodes"]
        self.assertEqual([node["name"] for node in nodes if node["rack"] == "zone-b"], ["dlog-1"])

        pods.objects = render({**values, "initialNodes": 0})
        self.assertEqual(pods.stop(0), 0)
        pods.start(0)
        pods.wait_until_ready()
        self.admin("cluster", "health", "--wait")

        self.assertEqual(pods.stop(1), 0)
        pods.delete_volume(1)
        pods.start(1)
        self.assertEqual(pods.processes[1].wait(DEADLINE), 12, "its name belongs to the old node")
        wait_until("dlog-1 is removed", lambda: pods.admin("node", "remove", "dlog-1", "--force").returncode == 0)
        pods.start(1)
        pods.wait_until_ready()
        self.admin("cluster", "health", "--wait")
        self.assertEqual(self.admin("consume", "orders", "--node", "dlog-1"), "hello\n")

    def test_a_cluster_that_was_insecure_by_mistake_gets_tls_and_logins(self) -> None:
        self.install({"insecure": "true", "settings.shards": 1})
        pods, certs = self.pods, self.pods.folder / "certs"
        self.form_and_write()

        dlog("cert", "new", certs, "--initial-cluster", ",".join(f"dlog-{i}={pods.host(i)}:7412" for i in range(3)))
        pods.secrets = {"dlog-admin": certs, **{f"dlog-tls-{i}": certs / f"dlog-{i}" for i in range(3)}}
        pods.objects = render({"insecure": False, "initialNodes": 0})
        for ordinal in [2, 1, 0]:
            self.assertEqual(pods.stop(ordinal), 0)
            pods.start(ordinal)
            pods.wait_until_ready()
            self.admin("cluster", "health", "--wait", "--timeout", "30m")
        self.admin("cluster", "close", "--yes")
        self.assertEqual(self.admin("consume", "orders"), "hello\n")
        with self.assertRaises(subprocess.CalledProcessError) as anonymous:
            dlog("topic", "list", "--server", f"{pods.address(0)}:7411")
        self.assertIn("login", anonymous.exception.stderr)

    def test_a_lost_majority_is_recovered_in_maintenance(self) -> None:
        values = {"insecure": True, "settings.shards": 1, "persistence.journalSize": "2Gi"}
        self.install(values)
        pods = self.pods
        self.form_and_write()
        pods.kill_all()
        pods.delete_volume(1)
        pods.delete_volume(2)

        pods.objects = render({**values, "initialNodes": 0, "maintenance": True})
        self.assertNotIn("livenessProbe", pods.container)
        self.assertEqual((pods.container["command"][0], pods.container.get("args")), ("sh", None))
        pods.execute(0, "dlog recover --data-dir /var/lib/dlog/data --accept-loss --yes")

        pods.objects = render({**values, "initialNodes": 0})
        for ordinal in range(3):
            pods.start(ordinal)
        pods.wait_until_ready()
        self.admin("cluster", "health", "--wait")
        self.assertEqual(self.admin("consume", "orders", "--node", "dlog-2"), "hello\n")

    def test_nodes_share_a_folder_as_their_store(self) -> None:
        tier = {"tier.url": "file:///mnt/history", "tier.existingClaim": "history"}
        self.install({"insecure": True, "persistence.journalSize": "2Gi", **tier})
        for ordinal in range(3):
            self.pods.start(ordinal)
        self.pods.wait_until_ready()
        self.admin("cluster", "health", "--wait")
        self.assertTrue(any(self.pods.folder.glob("dlog-0/journal/**/*.journal")))
        self.admin("tier", "check")

    def test_a_single_node_accepts_writes(self) -> None:
        self.install({"insecure": True, "replicas": 1, "initialNodes": 1})
        # On loopback a node would accept writes without the setting.
        self.assertIn("single = true", self.pods.spec["template"]["metadata"]["annotations"]["dlog/settings-0"])
        self.pods.start(0)
        self.pods.wait_until_ready()
        self.admin("topic", "create", "orders")
        self.admin("produce", "orders", stdin="hello\n")
        self.assertEqual(self.admin("consume", "orders"), "hello\n")
