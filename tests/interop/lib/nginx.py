"""A real nginx on loopback, with the configuration of the manual or with its own defaults."""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from nodes import free_ports, is_free, until

NGINX = shutil.which("nginx", path=os.environ["PATH"] + ":/usr/sbin")
NO_NGINX = "there is no nginx (Debian and Ubuntu have it in the package nginx-light)"
MANUAL = Path(__file__).resolve().parents[3] / "docs/operating/proxy.md"
LISTEN = "listen 127.0.0.1:8080;"


def replaced(text, old, new):
    assert old in text, f"the manual no longer has {old}"
    return text.replace(old, new)


def of_manual(node, tls_files=None):
    """The manual's configuration for one node. The addresses of the other two lead nowhere."""
    plain, tls = re.findall(r"^```nginx\n(.*?)^```$", MANUAL.read_text(), re.MULTILINE | re.DOTALL)
    addresses = [node, *(f"127.0.0.1:{port}" for port in free_ports(2))]
    for port, address in zip((7411, 7421, 7431), addresses, strict=True):
        plain = replaced(plain, f"127.0.0.1:{port}", address)
    if not tls_files:
        return plain
    for name, path in tls_files.items():
        tls = replaced(tls, f"/etc/nginx/{name}", str(path))
    tls = replaced(tls, "listen 8443", "listen 127.0.0.1:8080")
    return replaced(replaced(plain, LISTEN, tls), "http://dlog/", "https://dlog/")


def bare(node, location="/"):
    return f"server {{ {LISTEN} location {location} {{ proxy_pass http://{node}/; }} }}"


def start(test, configuration):
    """Runs nginx until the test ends, and returns its address."""
    folder = tempfile.TemporaryDirectory(prefix="dlog-nginx.")
    test.addCleanup(folder.cleanup)
    (port,) = free_ports(1)
    address, path = f"127.0.0.1:{port}", Path(folder.name)
    kinds = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
    (path / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid; events {{}}
        http {{
            access_log off; {" ".join(f"{kind}_temp_path {kind};" for kind in kinds)}
            {replaced(configuration, "127.0.0.1:8080", address)}
        }}""")
    process = subprocess.Popen([NGINX, "-p", path, "-c", "nginx.conf", "-e", "error.log"])
    test.addCleanup(process.wait)
    test.addCleanup(process.kill)
    # Trying to bind the port could take it from nginx, so this waits for the file first.
    until(lambda: (path / "nginx.pid").exists() or process.poll() is not None, "nginx has started", pause=0.02)
    test.assertFalse(is_free(port), (path / "error.log").read_text())
    return address
