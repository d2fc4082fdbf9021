"""The manual's recipes on a real Kubernetes, beside a producer and a consumer. `make kubernetes` runs this."""

import functools
import json
import os
import re
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any

from chart import CHART, Object
from kubernetes import RELEASED_CHART, Operator, machine, merge, say, wait_until
from traffic import Traffic

UPGRADE = "helm upgrade dlog deploy/helm/dlog -f values.yaml"
HEALTHY = "cluster health --wait --timeout 5m"


def with_report(test: Callable[[Any], None]) -> Callable[[Any], None]:
    """Prints the cluster's state after a failure, before it is removed."""

    @functools.wraps(test)
    def run(self: Any) -> None:
        try:
            test(self)
        except Exception:
            say(self.operator.report())
            raise

    return run


class Release(unittest.TestCase):
    def install(self, chart: Path, values: Object) -> None:
        self.operator = operator = Operator(chart)
        self.addCleanup(operator.attempt, "kubectl delete namespace dlog --ignore-not-found")
        # The pods of five nodes share a few cores, and nothing else is changed.
        merge(operator.values, {"resources": {"requests": {"cpu": "100m"}}, **values})
        operator.follow("Install", 1, 2)
        operator.run("kubectl create secret generic shop --from-literal password=from-a-Secret")
        operator.follow("Declare topics and users")
        operator.follow("Install", 3, 4, 5, 6)
        self.traffic = Traffic(operator)
        self.traffic.start()

    def pod(self, ordinal: int) -> Object:
        return self.operator.get(f"pod/dlog-{ordinal}")

    def restart_pods(self, what: str) -> float:
        start = time.time()
        self.operator.follow("Restart the pods")
        revision = self.operator.get("statefulset/dlog")["status"]["updateRevision"]
        for ordinal in range(3):
            self.assertEqual(self.pod(ordinal)["metadata"]["labels"]["controller-revision-hash"], revision)
        slowest = self.traffic.slowest_since(start)
        say(f"the slowest acknowledgement {what}: {slowest:.1f} s")
        return slowest

    def restart_container(self, ordinal: int) -> None:
        """Ends the node as a crash would, and expects it back."""

        def status() -> Object:
            return self.pod(ordinal)["status"]["containerStatuses"][0]

        restarts = status()["restartCount"]
        self.operator.attempt(f"kubectl exec dlog-{ordinal} -- sh -c 'kill 1'")

        def is_back() -> bool:
            now = status()
            self.assertLessEqual(now["restartCount"], restarts + 1, now["lastState"])
            return now["restartCount"] > restarts and now["ready"]

        wait_until(f"dlog-{ordinal} is back", is_back)

    def check_that_a_pod_keeps_its_settings(self, ordinal: int) -> None:
        operator = self.operator
        # The member list changes with it, which shows when the pod's files are up to date.
        operator.run(f"{UPGRADE} --no-hooks --set settings.disk_reserv=1GiB --set initialNodes=3")

        def has_new_files() -> bool:
            operator.refresh(f"dlog-{ordinal}")
            text = operator.run(f"kubectl exec dlog-{ordinal} -- cat /etc/dlog/config/dlog-{ordinal}.toml")
            return "initial_cluster" in text

        wait_until("the pod has the new files", has_new_files)
        try:
            self.restart_container(ordinal)
        except AssertionError:
            operator.run(f"{UPGRADE} --no-hooks; kubectl delete pod dlog-{ordinal}")
            raise
        operator.run(f"{UPGRADE} --no-hooks")

    def finish(self) -> None:
        self.traffic.stop()
        self.traffic.check("orders")
        say(f"checked {len(self.traffic.acked)} records")
        self.operator.follow("Uninstall")


class Upgrade(Release):
    def versions(self) -> set[str]:
        script = "for i in 0 1 2; do kubectl exec dlog-$i -- dlog --version; done"
        return set(self.operator.run(script).split()[1::2])

    @with_report
    def test_from_the_last_release_and_back(self) -> None:
        # Beside the manual's values, these worked with that chart: an unknown key, and a setting.
        self.install(RELEASED_CHART, {"team": "data", "settings": {"shards": 1}})
        operator = self.operator
        released = self.versions()

        operator.use(CHART)
        operator.follow("Upgrade", 0, 1)
        self.restart_pods("in the upgrade")
        self.assertEqual(self.versions(), {operator.values["image"]["tag"]})

        operator.follow("Roll back")
        say("a new pod restarts with the old chart's objects")
        self.restart_container(1)
        self.restart_pods("in the rollback")
        self.assertEqual(self.versions(), released)

        say("an old pod restarts with the new chart's objects")
        self.check_that_a_pod_keeps_its_settings(1)
        operator.run("kubectl rollout status deploy/dlog-admin")
        operator.run("kubectl delete pod dlog-0 dlog-1 dlog-2")
        operator.dlog(HEALTHY)
        operator.follow("Upgrade", 2)
        self.traffic.wait_for_records()
        self.finish()


class Life(Release):
    @with_report
    def test_of_a_new_cluster(self) -> None:
        is_released = os.environ.get("DLOG_CHART") == "released"
        if is_released:
            # The recipes need this version's commands.
            version = re.findall(r'^appVersion: "(.*)"', (CHART / "Chart.yaml").read_text(), re.MULTILINE)[0]
            self.install(RELEASED_CHART, {"image": {"tag": version}})
        else:
            self.install(CHART, {})
        with self.subTest("a pod keeps its settings"):
            self.check_that_a_pod_keeps_its_settings(1)
        self.grow_and_shrink()
        with self.subTest("a pod needs only its own Secret"):
            self.renew_a_certificate()
        if is_released:
            return
        self.change_a_setting()
        self.back_up()
        self.replace_a_machine()
        self.recover()
        self.finish()

    def grow_and_shrink(self) -> None:
        operator = self.operator
        operator.follow("Add nodes", 0, 1)
        say("a Job fails an upgrade that adds nodes")
        failed = operator.attempt(f"{UPGRADE} --set apply.topics.orders.partitions=5")
        self.assertNotEqual(failed.returncode, 0)
        with self.subTest("a refusal ends the Job at once, with its cause"):
            self.assertIn("can't apply topic orders", failed.stdout + failed.stderr)
            self.assertEqual(operator.get("job/dlog-apply")["status"]["failed"], 1)
        with self.subTest("no upgrade removes a member"):
            for flags in ["--reuse-values", "-f values.yaml --set replicas=3 --set 'removePods={dlog-4}'"]:
                refused = operator.attempt(f"helm upgrade dlog deploy/helm/dlog --dry-run=server {flags}")
                self.assertIn("would remove dlog-3, dlog-4", refused.stderr)
        operator.follow("Add nodes", 2)
        self.assertEqual(len(json.loads(operator.dlog(f"{HEALTHY} -o json"))["nodes"]), 5)
        # This pod now mounts the Secrets of five.
        operator.run("kubectl delete pod dlog-0")
        operator.dlog(HEALTHY)
        operator.follow("Remove nodes")
        self.assertEqual(len(json.loads(operator.dlog(f"{HEALTHY} -o json"))["nodes"]), 3)

    def renew_a_certificate(self) -> None:
        operator = self.operator
        operator.follow("Renew a certificate")
        renewed = (operator.folder / "certs/dlog-0/tls.crt").read_text().split("-----")[2]

        def is_presented() -> bool:
            operator.refresh("dlog-0")
            forward = "kubectl port-forward dlog-0 17411:7411 >forward.log & trap 'kill $!' EXIT"
            ask = "until grep -q Forwarding forward.log; do sleep 0.1; done; openssl s_client -connect 127.0.0.1:17411"
            return renewed in operator.attempt(f"rm -f forward.log; {forward}; {ask}").stdout

        wait_until("dlog-0 presents its new certificate", is_presented, 120)

    def change_a_setting(self) -> None:
        operator = self.operator
        operator.follow("Change a setting")
        self.assertLess(self.restart_pods("in a rolling restart"), 5)
        self.assertIn("disk_reserve", operator.run("kubectl exec dlog-2 -- cat /dev/shm/dlog.toml"))

        # No volume of the test's storage class can grow, so the claims stay as they are.
        pod = self.pod(0)["metadata"]["uid"]
        operator.follow("Grow the volumes", 1, 2)
        self.assertEqual(self.pod(0)["metadata"]["uid"], pod)
        operator.values["persistence"]["size"] = "20Gi"
        operator.follow("Grow the volumes", 2)

    def back_up(self) -> None:
        operator = self.operator
        # The machine of dlog-0 is never lost.
        home = self.pod(0)["spec"]["nodeName"]
        others = f"-l kubernetes.io/hostname!={home}"
        operator.run(f"kubectl cordon {others}")
        operator.follow("Back up")
        operator.run(f"kubectl uncordon {others}; tar -tzf bundle.tar.gz")

    def lose_machines(self, *ordinals: int) -> list[str]:
        lost = [self.pod(ordinal)["spec"]["nodeName"] for ordinal in ordinals]
        for name in lost:
            machine("crash", name)
        for name in lost:
            self.operator.follow("Replace a lost volume", 0, before=f"MACHINE={name}")
        return lost

    def replace_a_machine(self) -> None:
        operator = self.operator
        [lost] = self.lose_machines(1)
        may_go = "kubectl exec deploy/dlog-admin -- dlog node remove dlog-1 --force --dry-run"
        wait_until("dlog-1 counts as down", lambda: operator.attempt(may_go).returncode == 0)
        operator.follow("Replace a lost volume", 1)
        self.assertNotEqual(self.pod(1)["spec"]["nodeName"], lost)
        self.traffic.wait_for_records()
        machine("node", lost)

    def recover(self) -> None:
        operator = self.operator
        # A recovery may lose the last records, and then no check could tell that from a fault.
        self.traffic.stop()
        operator.dlog("cluster backup /backup/dlog")
        operator.dlog("cluster restore /backup/dlog --topic orders --as restored")
        self.traffic.check("restored")
        operator.dlog(HEALTHY)
        lost = self.lose_machines(1, 2)
        operator.follow("In Kubernetes")
        self.assertEqual(json.loads(operator.run("helm status dlog -o json"))["info"]["status"], "deployed")
        self.traffic.start()
        for name in lost:
            machine("node", name)
