"""Runs helm on the chart, without a Kubernetes cluster."""

import json
import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any

CHART = Path(__file__).resolve().parents[2] / "deploy/helm/dlog"
# The names that docs/operating/kubernetes.md uses.
RELEASE = NAMESPACE = "dlog"
# Python has no YAML parser, so a second chart converts each document to a line of JSON.
TO_JSON = """{{ range splitList "\\n---\\n" (.Files.Get "input") }}
---
{{ fromYaml . | toJson }}
{{ end }}"""

Object = dict[str, Any]


class HelmError(Exception):
    """helm failed. The message is its output."""


def helm(*arguments: str | Path) -> str:
    environment = {**os.environ, "KUBECONFIG": os.devnull}
    ran = subprocess.run(["helm", *arguments], env=environment, capture_output=True, text=True, timeout=60)
    if ran.returncode != 0:
        raise HelmError(ran.stdout + ran.stderr)
    return ran.stdout


def options(values: Object) -> list[str]:
    values = {"image.repository": "dlog", **values}
    return [f"--namespace={NAMESPACE}", *(f"--set-json={key}={json.dumps(value)}" for key, value in values.items())]


def lint(values: Object) -> None:
    helm("lint", "--strict", CHART, *options(values))


def parse_yaml(text: str) -> list[Object]:
    with tempfile.TemporaryDirectory() as name:
        converter = Path(name)
        (converter / "Chart.yaml").write_text("{apiVersion: v2, name: converter, version: 1.0.0}")
        (converter / "input").write_text(text)
        (converter / "templates").mkdir()
        (converter / "templates/output.yaml").write_text(TO_JSON)
        lines = helm("template", converter).splitlines()
    return [json.loads(line) for line in lines if line.startswith("{")]


def render(values: Object, chart: Path = CHART) -> dict[str, Object]:
    """The chart's objects, by "Kind/name"."""
    objects = parse_yaml(helm("template", RELEASE, chart, *options(values)))
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in objects}


def notes(values: Object) -> str:
    """What Helm prints after an installation."""
    return helm("install", "--dry-run=client", RELEASE, CHART, *options(values)).split("NOTES:")[1]
