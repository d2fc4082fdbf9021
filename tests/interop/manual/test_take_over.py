"""CI takes over the build of another clone, and never runs it for a source that differs."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[3] / "scripts/build/take-over.py"


def write(folder, word):
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "main.rs").write_text(f'fn main() {{ print!("{word}"); }}')


def run(clone):
    """What the program prints, and whether cargo had to compile it."""
    command = ["cargo", "run", "--offline", "--target-dir", "target"]
    ran = subprocess.run(command, cwd=clone, capture_output=True, text=True, timeout=300, check=True)
    return ran.stdout, "Compiling" in ran.stderr


class TakeOver(unittest.TestCase):
    def setUp(self):
        folder = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, folder)
        self.origin, self.clone = folder / "origin", folder / "clone"
        for clone in [self.origin, self.clone]:
            write(clone / "src", "one")
            (clone / "Cargo.toml").write_text('[package]\nname = "dlog"\nedition = "2024"\n[workspace]\n')

    def take_over_and_run(self):
        subprocess.run([SCRIPT, self.origin, self.clone], capture_output=True, timeout=300, check=True)
        return run(self.clone)

    def test_equal_sources_are_not_compiled_again(self):
        run(self.origin)
        write(self.clone / "src", "one")
        self.assertEqual(self.take_over_and_run(), ("one", False))

    def test_an_older_source_that_differs_is_compiled_and_the_origin_keeps_its_build(self):
        write(self.clone / "src", "two")
        run(self.origin)
        self.assertEqual(self.take_over_and_run(), ("two", True))
        self.assertEqual(run(self.origin), ("one", False))

    def test_an_edit_that_the_origin_has_not_built_is_compiled_even_with_an_old_time(self):
        run(self.origin)
        for clone in [self.origin, self.clone]:
            write(clone / "src", "two")
            os.utime(clone / "src/main.rs", (0, 0))
        self.assertEqual(self.take_over_and_run(), ("two", True))

    def test_an_old_folder_that_was_moved_into_place_is_compiled(self):
        write(self.origin / "other", "two")
        write(self.clone / "src", "two")
        run(self.origin)
        shutil.rmtree(self.origin / "src")
        (self.origin / "other").rename(self.origin / "src")
        self.assertEqual(self.take_over_and_run(), ("two", True))

    def test_the_clone_keeps_its_build_only_if_that_is_the_later_one(self):
        run(self.origin)
        write(self.clone / "src", "two")
        run(self.clone)
        self.assertEqual(self.take_over_and_run(), ("two", False))
        for clone in [self.origin, self.clone]:
            write(clone / "src", "three")
        run(self.origin)
        self.assertEqual(self.take_over_and_run(), ("three", False))
