#!/usr/bin/env python3
"""Gives one clone the development build of another, so that cargo compiles only the crates whose sources differ.

    take-over.py FROM TO

Cargo compiles a crate again if one of its sources is newer than its build. So a source in TO gets the time of its last
change in FROM if the bytes are equal, and else the present time. FROM stays as it is. Nothing happens if FROM has no
binary, or if TO was built later.
"""

import fcntl
import filecmp
import os
import shutil
import sys
import time
from pathlib import Path

BUILD = "target/debug"
NO_SOURCES = {".git", ".cargo", "target"}


def last_built(clone: Path) -> int:
    stamps = (clone / BUILD).glob("build/*/*/fingerprint/invoked.timestamp")
    return max((stamp.stat().st_mtime_ns for stamp in stamps), default=0)


def is_equal(theirs: Path, ours: Path) -> bool:
    if ours.is_dir():
        return theirs.is_dir() and set(os.listdir(theirs)) == set(os.listdir(ours))
    return theirs.is_file() and ours.is_file() and filecmp.cmp(theirs, ours, shallow=False)


def last_changed(clone: Path, source: Path) -> int:
    # `cp -p` and `mv` keep an old modification time, but not the change time of the file or folder that they move.
    return max((clone / path).lstat().st_ctime_ns for path in [source, *source.parents[:-1]])


def set_times(origin: Path, clone: Path) -> None:
    for top in clone.iterdir():
        if top.name in NO_SOURCES:
            continue
        for path in [top, *top.rglob("*")]:
            source = path.relative_to(clone)
            changed = last_changed(origin, source) if is_equal(origin / source, path) else time.time_ns()
            os.utime(path, ns=(changed, changed), follow_symlinks=False)


def is_replaced_when_rebuilt(file: Path) -> bool:
    # The compiler replaces libraries and programs. Its lists of sources, cargo's fingerprints and the output of a
    # build script, which has a folder `run` beside it, are rewritten in place.
    return file.parent.name == "out" and file.suffix != ".d" and not (file.parent.parent / "run").exists()


def link_or_copy(source: str, destination: str) -> None:
    if not is_replaced_when_rebuilt(Path(source)):
        shutil.copy2(source, destination)
        return
    try:
        os.link(source, destination)
    except OSError:
        shutil.copy2(source, destination)


def take_over(origin: Path, clone: Path) -> None:
    # The builds leave and arrive by a rename, so an interruption is safe.
    builds = clone / BUILD / "build"
    temporary = builds.with_suffix(".partial")
    shutil.rmtree(temporary, ignore_errors=True)
    if builds.exists():
        shutil.rmtree(builds.rename(temporary))
    set_times(origin, clone)
    shutil.copytree(origin / BUILD / "build", temporary, symlinks=True, copy_function=link_or_copy)
    temporary.rename(builds)


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    origin, clone = (Path(argument).resolve() for argument in sys.argv[1:])
    # A link may lead to a folder that several clones build into.
    if not (origin / BUILD / "dlog").exists() or (origin / "target").is_symlink():
        return
    with (origin / BUILD / ".cargo-lock").open() as lock:
        # This waits for a cargo that is at work there.
        fcntl.flock(lock, fcntl.LOCK_EX)
        if last_built(origin) > last_built(clone):
            take_over(origin, clone)
            print(f"took over the build of {origin}", file=sys.stderr)


if __name__ == "__main__":
    main()
