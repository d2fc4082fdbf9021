"""The scripts that prepare a machine get along without root, with a broken apt source, and with a newer Python."""

import os
import shutil
import subprocess
import tempfile
import unittest
import zipfile
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parents[3] / "scripts"


class InFolder(unittest.TestCase):
    def setUp(self):
        self.folder = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.folder)

    def run_script(self, name, *arguments, environment):
        command = [SCRIPTS / name, *arguments]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300, check=False)


class Setup(InFolder):
    """The PATH has only stand-ins for id, sudo and apt-get, so nothing is installed."""

    def setUp(self):
        super().setUp()
        for name in ["bash", "dirname", "env", "chmod", "true"]:
            (self.folder / name).symlink_to(shutil.which(name))
        self.program("id", "echo 1000")
        self.program("python3", "true")
        self.program("curl", "true")
        installs = f"for it in kcat psql; do echo >{self.folder}/$it; chmod +x {self.folder}/$it; done"
        self.program("apt-get", f'[ "$1" != update ] || exit 100; {installs}')

    def program(self, name, body):
        (self.folder / name).write_text(f"#!/bin/sh\n{body}\n")
        (self.folder / name).chmod(0o755)

    def setup(self, purpose):
        return self.run_script("setup.sh", purpose, environment={"PATH": str(self.folder)})

    def test_a_user_who_cannot_install_goes_without_kcat_and_psql(self):
        for sudo in [None, "exit 1"]:
            if sudo:
                self.program("sudo", sudo)
            self.assertEqual(self.setup("--python").returncode, 0)
            ran = self.setup("--clients")
            self.assertEqual(ran.returncode, 0, ran.stderr)
            self.assertIn("are skipped", ran.stderr)

    def test_what_is_needed_and_cannot_be_installed_is_named(self):
        self.program("sudo", "exit 1")
        (self.folder / "curl").unlink()
        ran = self.setup("--python")
        self.assertEqual(ran.returncode, 1)
        self.assertIn("missing: curl", ran.stderr)

    def test_a_broken_source_does_not_stop_the_others(self):
        self.program("sudo", 'exec "$@"')
        ran = self.setup("--clients")
        self.assertEqual(ran.returncode, 0, ran.stderr)
        self.assertTrue((self.folder / "kcat").exists(), ran.stderr)


class PythonEnvironment(InFolder):
    def wheel(self, version, tag):
        with zipfile.ZipFile(self.folder / f"sample-{version}-{tag}.whl", "w") as wheel:
            info = f"sample-{version}.dist-info"
            wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: sample\nVersion: {version}\n")
            wheel.writestr(f"{info}/WHEEL", f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n")
            wheel.writestr(f"{info}/RECORD", "")

    def make(self):
        (self.folder / "wanted.txt").write_text("sample==1.0\n")
        environment = {**os.environ, "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(self.folder)}
        return self.run_script(
            "fetch/python-env.sh", self.folder / "env", self.folder / "wanted.txt", environment=environment
        )

    def test_a_python_without_the_pinned_wheel_gets_a_newer_one_or_a_skip(self):
        self.wheel("1.0", "cp27-none-any")
        ran = self.make()
        self.assertEqual(ran.returncode, 77, ran.stderr)
        self.assertIn("no wheels for Python", ran.stderr)

        self.wheel("2.0", "py3-none-any")
        ran = self.make()
        self.assertEqual(ran.returncode, 0, ran.stderr)
        self.assertTrue(list(self.folder.glob("env/lib/*/site-packages/sample-2.0.dist-info")))
