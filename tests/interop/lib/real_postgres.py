"""Starts a PostgreSQL of the distribution's package on loopback."""

import glob
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from nodes import free_ports, until


def program(name):
    return Path(max(glob.glob("/usr/lib/postgresql/*/bin"))) / name


def start(add_cleanup, *settings):
    """Returns its port. The user `postgres` needs no password."""
    folder, [port] = tempfile.mkdtemp(), free_ports(1)
    add_cleanup(shutil.rmtree, folder)
    # PostgreSQL refuses to run as root.
    options = {"cwd": folder, "user": "nobody" if os.getuid() == 0 else None, "stdout": subprocess.DEVNULL}
    if options["user"]:
        shutil.chown(folder, options["user"])
    subprocess.run([program("initdb"), "-NAtrust", "-Upostgres", "--locale=C.UTF-8", "data"], check=True, **options)
    flags = f"-D data -p {port} -h 127.0.0.1 -k {folder}".split() + [f"--{setting}" for setting in settings]
    server = subprocess.Popen([program("postgres"), *flags], stderr=subprocess.DEVNULL, **options)
    add_cleanup(server.wait)
    add_cleanup(server.terminate)
    is_ready = [program("pg_isready"), "-qh", "127.0.0.1", "-p", str(port)]
    until(lambda: subprocess.run(is_ready).returncode == 0, "PostgreSQL is ready")
    return port
