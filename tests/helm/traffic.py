"""Runs Traffic.java in a pod, and checks every record of it."""

import json
import time

from kubernetes import Operator, wait_until

# A partition, an offset and a value.
Record = tuple[int, int, int]


def secret(variable: str, name: str, key: str) -> dict[str, object]:
    return {"name": variable, "valueFrom": {"secretKeyRef": {"name": name, "key": key}}}


class Traffic:
    def __init__(self, operator: Operator) -> None:
        self.operator = operator
        self.acked: set[Record] = set()

    def lines(self, word: str) -> list[list[str]]:
        lines = [line.split() for line in self.operator.run("kubectl logs traffic").splitlines()]
        return [line[1:] for line in lines if line[:1] == [word]]

    def records(self, word: str) -> list[Record]:
        return [(int(line[0]), int(line[1]), int(line[2])) for line in self.lines(word)]

    def phase(self) -> str:
        return self.operator.get("pod/traffic")["status"]["phase"]

    def start(self) -> None:
        java = ["/traffic/java/bin/java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx128m"]
        container = {
            "name": "traffic",
            "image": "your-registry/traffic:1",
            "command": [*java, "-cp", "/traffic:/traffic/*", "Traffic", str(len(self.acked))],
            "env": [secret("CA", "dlog-tls-0", "ca.crt"), secret("PASSWORD", "shop", "password")],
        }
        # No recipe loses this machine.
        machine = self.operator.get("pod/dlog-0")["spec"]["nodeName"]
        spec = {"nodeName": machine, "restartPolicy": "Never", "containers": [container]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "traffic"}, "spec": spec}
        self.operator.run(f"kubectl create -f - <<'END'\n{json.dumps(pod)}\nEND")
        wait_until("the clients run", lambda: self.phase() != "Pending")
        self.wait_for_records()

    def wait_for_records(self) -> None:
        """Waits until a record that is written from now on was read, in each partition."""
        now = time.time() * 1000

        def has_come() -> bool:
            assert self.phase() == "Running", self.operator.run("kubectl logs traffic --tail 40")
            new = {int(line[2]) for line in self.lines("acked") if int(line[3]) > now}
            return len({partition for partition, _, value in self.records("read") if value in new}) == 6

        wait_until("records are written and read", has_come)

    def slowest_since(self, start: float) -> float:
        """The longest time in seconds that a record has waited for its acknowledgement."""
        self.wait_for_records()
        return max(int(line[4]) for line in self.lines("acked") if int(line[3]) > start * 1000) / 1000

    def stop(self) -> None:
        self.operator.run("kubectl exec traffic -- touch /dev/shm/stop")
        wait_until("the clients end", lambda: self.phase() != "Running")
        assert self.phase() == "Succeeded", self.operator.run("kubectl logs traffic --tail 40")
        assert not self.lines("failed"), self.lines("failed")[:5]
        acked, read = set(self.records("acked")), self.records("read")
        self.acked |= acked
        assert acked <= set(read), f"never read: {sorted(acked - set(read))[:5]}"
        assert set(read) <= self.acked, f"never acknowledged: {sorted(set(read) - self.acked)[:5]}"
        self.operator.run("kubectl delete pod traffic")

    def check(self, topic: str) -> None:
        """The topic has each acknowledged record once, at its offset, in the order of writing, and no other."""
        lines = self.operator.dlog(f"consume {topic} --format '%p %o %v\\n'").splitlines()
        stored = sorted(tuple(map(int, line.split())) for line in lines)
        assert stored == sorted(self.acked), f"{topic} differs in {sorted(set(stored) ^ self.acked)[:5]}"
        assert stored == sorted(stored, key=lambda record: (record[0], record[2])), f"{topic} is out of order"
