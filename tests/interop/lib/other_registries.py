"""A real Karapace, and the program in go/registry. DLOG_KARAPACE names a Python with Karapace, which no index has."""

import contextlib
import json
import os
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from nodes import Nodes, free_ports, until

KARAPACE = os.environ.get("DLOG_KARAPACE", "")


def is_master(url: str) -> bool:
    try:
        with urllib.request.urlopen(f"{url}/master_available", timeout=10) as answer:
            return bool(json.load(answer)["master_available"])
    except OSError:
        return False


@contextlib.contextmanager
def karapace(nodes: Nodes) -> Iterator[str]:
    """Runs Karapace as the manual does, and gives its URL."""
    [port] = free_ports(1)
    settings = {"BOOTSTRAP_URI": nodes.servers, "KARAPACE_REGISTRY": "true", "REPLICATION_FACTOR": "3"}
    settings |= {"PORT": str(port), "LOG_LEVEL": "ERROR"}
    environment = os.environ | {f"KARAPACE_{name}": value for name, value in settings.items()}
    with subprocess.Popen([KARAPACE, "-m", "karapace"], env=environment, cwd=nodes.folder) as process:
        try:
            url = f"http://127.0.0.1:{port}"
            until(lambda: is_master(url), "Karapace leads its group")
            yield url
        finally:
            process.terminate()


def build_go_client(folder: Path) -> Path:
    subprocess.run(["go", "build", "-o", folder, "./registry"], cwd=Path(__file__).parents[1] / "go", check=True)
    return folder / "registry"
