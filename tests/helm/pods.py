"""Runs the rendered pods as processes on this machine.

Each pod gets a loopback address of its own, which replaces its DNS name and the wildcard address,
and a directory, which holds its volumes. Everything else is used as the chart renders it.
"""

import http.client
import os
import random
import re
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from chart import NAMESPACE, Object

DLOG = os.environ["DLOG_BIN"]
# Seconds after which a wait fails. Machines that run tests are slow.
DEADLINE = 120


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + DEADLINE
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.1)


class Pods:
    """The pods of one release. Assigning to `objects` is an upgrade that restarts nothing."""

    def __init__(self, folder: Path, objects: dict[str, Object]) -> None:
        self.folder = folder
        self.objects = objects
        # For each Secret, the directory that `kubectl create secret --from-file` would read.
        self.secrets: dict[str, Path] = {}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.network = f"127.{random.randrange(1, 255)}.{random.randrange(256)}"
        self.addresses = {f"dlog-{ordinal}": self.address(ordinal) for ordinal in range(10)}
        # The zone of each pod, as Kubernetes copies it from the pod's machine.
        self.zones: dict[str, str] = {}

    @property
    def spec(self) -> Object:
        return self.objects["StatefulSet/dlog"]["spec"]

    @property
    def container(self) -> Object:
        return self.spec["template"]["spec"]["containers"][0]

    def address(self, ordinal: int) -> str:
        return f"{self.network}.{ordinal + 1}"

    def host(self, ordinal: int) -> str:
        """The DNS name that Kubernetes gives a pod of a StatefulSet."""
        return f"dlog-{ordinal}.{self.spec['serviceName']}.{NAMESPACE}.svc"

    def resolve(self, text: str) -> str:
        for ordinal in range(self.spec["replicas"]):
            text = text.replace(self.host(ordinal), self.address(ordinal))
        assert ".svc" not in text, f"no pod has this name: {text}"
        return text

    def files_of(self, volume: Object) -> dict[str, str]:
        if "configMap" in volume:
            return self.objects[f"ConfigMap/{volume['configMap']['name']}"]["data"]
        annotations = self.spec["template"]["metadata"]["annotations"]
        items = volume["downwardAPI"]["items"]
        return {item["path"]: annotations[item["fieldRef"]["fieldPath"].split("'")[1]] for item in items}

    def mount(self, volume: Object, target: Path, address: str) -> None:
        if "emptyDir" in volume:
            return
        if "projected" not in volume:
            for name, text in self.files_of(volume).items():
                (target / name).write_text(self.resolve(text).replace("0.0.0.0:", f"{address}:"))
            return
        for source in volume["projected"]["sources"]:
            for item in source["secret"]["items"]:
                file = target / item["path"]
                file.parent.mkdir(exist_ok=True)
                file.unlink(missing_ok=True)
                shutil.copyfile(self.secrets[source["secret"]["name"]] / item["key"], file)
                file.chmod(volume["projected"]["defaultMode"])

    def prepare(self, name: str, workload: Object, line: str = "") -> tuple[list[str], dict[str, str]]:
        """Mounts a pod's volumes, and returns its command line, or else this one, and its environment."""
        pod = workload["template"]["spec"]
        [container] = pod["containers"]
        volumes = {volume["name"]: volume for volume in pod.get("volumes", [])}
        claims = [claim["metadata"]["name"] for claim in workload.get("volumeClaimTemplates", [])]
        targets = {"/dev/shm": self.folder / name / "shm"}
        targets["/dev/shm"].mkdir(parents=True, exist_ok=True)
        for mount in container.get("volumeMounts", []):
            is_shared = "persistentVolumeClaim" in volumes.get(mount["name"], {})
            target = targets[mount["mountPath"]] = self.folder / ("shared" if is_shared else name) / mount["name"]
            target.mkdir(parents=True, exist_ok=True)
            if mount["name"] not in claims and not is_shared:
                self.mount(volumes[mount["name"]], target, self.addresses.get(name, ""))

        def relocate(path: re.Match[str]) -> str:
            # The root file system is read-only, so every path must be in a volume.
            [mounted] = [mounted for mounted in targets if Path(path[0]).is_relative_to(mounted)]
            return str(targets[mounted] / Path(path[0]).relative_to(mounted))

        environment = {"PATH": f"{Path(DLOG).parent}:{os.defpath}"}

        def expand(text: str) -> str:
            text = re.sub(r"\$\((\w+)\)", lambda variable: environment[variable[1]], text)
            return re.sub(r"/\w.*", relocate, self.resolve(text))

        fields = {"metadata.name": name, "metadata.labels['topology.kubernetes.io/zone']": self.zones.get(name, "")}
        for variable in container["env"]:
            source = variable.get("valueFrom", {})
            if "fieldRef" in source:
                value = fields[source["fieldRef"]["fieldPath"]]
            elif "secretKeyRef" in source:
                value = (self.secrets[source["secretKeyRef"]["name"]] / source["secretKeyRef"]["key"]).read_text()
            else:
                value = expand(variable["value"])
            environment[variable["name"]] = value
        words = line.split() or container["command"] + container.get("args", [])
        return [expand(word) for word in words], environment

    def execute(self, ordinal: int, line: str) -> None:
        """Runs dlog as `kubectl exec` would in a node's pod."""
        command, environment = self.prepare(f"dlog-{ordinal}", self.spec, line)
        ran = subprocess.run(command, executable=DLOG, env=environment, capture_output=True, timeout=DEADLINE)
        assert ran.returncode == 0, ran.stderr.decode()

    def start(self, ordinal: int, workload: str = "StatefulSet/dlog") -> None:
        command, environment = self.prepare(f"dlog-{ordinal}", self.objects[workload]["spec"])
        command = [word.replace("=0.0.0.0:", f"={self.address(ordinal)}:") for word in command]
        with open(self.folder / f"dlog-{ordinal}.log", "ab") as log:
            self.processes[ordinal] = subprocess.Popen(command, env=environment, stderr=log)

    def stop(self, ordinal: int) -> int:
        """Deletes a pod, and returns its exit code."""
        self.processes[ordinal].terminate()
        self.processes[ordinal].wait(DEADLINE)
        return self.processes.pop(ordinal).returncode

    def delete_volume(self, ordinal: int) -> None:
        shutil.rmtree(self.folder / f"dlog-{ordinal}")

    def probe(self, ordinal: int, kind: str) -> int | None:
        """The HTTP status of a probe, or None if the pod doesn't listen yet."""
        log = self.folder / f"dlog-{ordinal}.log"
        assert self.processes[ordinal].poll() is None, f"dlog-{ordinal} has exited:\n{log.read_text()}"
        request = self.container[kind]["httpGet"]
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == request["port"]]
        connection = http.client.HTTPConnection(self.address(ordinal), port, timeout=DEADLINE)
        try:
            connection.request("GET", request["path"])
            return connection.getresponse().status
        except ConnectionError:
            return None
        finally:
            connection.close()

    def wait_for(self, ordinal: int, kind: str) -> None:
        wait_until(f"the {kind} of dlog-{ordinal} succeeds", lambda: self.probe(ordinal, kind) == 200)

    def wait_until_ready(self) -> None:
        for ordinal in self.processes:
            self.wait_for(ordinal, "readinessProbe")

    def admin(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs dlog as `kubectl exec deploy/dlog-admin` would."""
        _, environment = self.prepare("dlog-admin", self.objects["Deployment/dlog-admin"]["spec"])
        command = [DLOG, *arguments]
        return subprocess.run(command, env=environment, input=stdin, capture_output=True, text=True, timeout=DEADLINE)

    def run_job(self, name: str) -> subprocess.CompletedProcess[str]:
        command, environment = self.prepare(name, self.objects[f"Job/{name}"]["spec"])
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=3 * DEADLINE)

    def behind(self, service: str) -> tuple[str, int]:
        """The address of the first pod that a Service selects."""
        spec = self.objects[f"Service/{service}"]["spec"]
        [target] = [port["targetPort"] for port in spec["ports"]]
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == target]
        for ordinal in self.processes:
            own = {"statefulset.kubernetes.io/pod-name": f"dlog-{ordinal}"}
            if spec["selector"].items() <= (self.spec["template"]["metadata"]["labels"] | own).items():
                return self.address(ordinal), port
        raise AssertionError(f"the Service {service} selects no pod")

    def kill_all(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()
