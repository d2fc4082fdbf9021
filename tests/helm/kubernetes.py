"""The cluster that scripts/test/kubernetes.sh has started, and the manual's recipes on it."""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from chart import CHART, Object, parse_yaml

FILES = Path(os.environ["DLOG_KUBE_FILES"])
RELEASED_CHART = FILES / "released/deploy/helm/dlog"
PAGES = [
    CHART.parents[2] / f"docs/operating/{page}.md" for page in ["kubernetes", "kubernetes-operations", "disasters"]
]
# Seconds after which a command or a wait fails.
DEADLINE = 420
STARTED = time.monotonic()


def say(text: str) -> None:
    print(f"{time.monotonic() - STARTED:5.0f} s  {text}", file=sys.stderr, flush=True)


def wait_until(what: str, condition: Callable[[], bool], seconds: int = DEADLINE) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(1)


def machine(verb: str, name: str) -> None:
    """`crash` cuts a machine's power, and `node` starts it again."""
    number = re.search(r"(?:node|worker)(\d?)$", name)[1] or "1"
    # What the machine starts must not keep a pipe of ours open.
    subprocess.run([os.environ["DLOG_KUBE"], verb, number], check=True, stdout=subprocess.DEVNULL, timeout=DEADLINE)


def blocks(heading: str) -> list[tuple[str, str]]:
    """The language and the text of each block of code between this heading and the next one."""
    pattern = rf"^#+ {re.escape(heading)}\n(.*?)(?=^##+ |\Z)"
    [section] = re.findall(pattern, "".join(page.read_text() for page in PAGES), re.DOTALL | re.MULTILINE)
    return [block for block in re.findall(r"```(\w+)\n(.*?)```", section, re.DOTALL) if block[0] != "text"]


def merge(values: Object, changes: Object) -> None:
    for key, value in changes.items():
        if isinstance(value, dict):
            merge(values.setdefault(key, {}), value)
        else:
            values[key] = value


class Operator:
    """A folder with the chart and values.yaml, in which the manual's commands run."""

    def __init__(self, chart: Path) -> None:
        self.folder = Path(tempfile.mkdtemp(dir=FILES))
        (self.folder / "deploy/helm").mkdir(parents=True)
        self.values: Object = {}
        self.use(chart)

    def use(self, chart: Path) -> None:
        link = self.folder / "deploy/helm/dlog"
        link.unlink(missing_ok=True)
        link.symlink_to(chart)

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        (self.folder / "values.yaml").write_text(json.dumps(self.values))
        command = [os.environ["DLOG_KUBE"], "run", "bash", "-eo", "pipefail", "-c", script]
        options = {"cwd": self.folder, "stdin": subprocess.DEVNULL, "timeout": DEADLINE}
        return subprocess.run(command, capture_output=True, text=True, **options)

    def run(self, script: str) -> str:
        ran = self.attempt(script)
        assert ran.returncode == 0, f"exit code {ran.returncode} of\n{script}\n{ran.stdout}{ran.stderr}"
        return ran.stdout

    def follow(self, heading: str, *steps: int, before: str = "") -> None:
        """Does what a section's blocks say, or only those with these numbers. `before` sets their variables."""
        say(f"{heading} {list(steps) or ''}")
        found = blocks(heading)
        for language, text in [found[step] for step in steps] or found:
            if language == "yaml":
                merge(self.values, parse_yaml(text)[0])
            else:
                self.run(f"{before}\n{text}")

    def get(self, name: str) -> Object:
        return json.loads(self.run(f"kubectl get {name} -o json"))

    def dlog(self, line: str) -> str:
        return self.run(f"kubectl exec deploy/dlog-admin -- dlog {line}")

    def refresh(self, pod: str) -> None:
        """Has the kubelet update a pod's volumes now, and not within its next minute."""
        self.run(f"kubectl annotate --overwrite pod {pod} refreshed={time.time()}")

    def report(self) -> str:
        """What helps to understand a failure."""
        script = """set +e; kubectl get pods,pvc,nodes -o wide; kubectl get events | tail -n 25
            kubectl logs job/dlog-apply; kubectl logs -l app.kubernetes.io/name=dlog --prefix --tail 20
            kubectl exec deploy/dlog-admin -- dlog cluster health"""
        ran = self.attempt(script)
        return ran.stdout + ran.stderr
