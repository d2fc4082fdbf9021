"""Nodes that run under valgrind, and what it counts of them."""

import json
import subprocess
from collections import Counter
from pathlib import Path

from nodes import Nodes

ALLOCATORS = {"malloc", "calloc", "realloc", "posix_memalign"}
ALLOCATORS |= {f"mi_{name}{aligned}" for name in ("malloc", "zalloc", "realloc") for aligned in ("", "_aligned")}
ALLOCATORS |= {"mi_wmalloc_small", "mi_wzalloc_small"}
CALLGRIND = ["--tool=callgrind", "--instr-atstart=no", "--collect-systime=yes", "--compress-strings=no"]
DHAT = ["--tool=dhat", "--mode=copy"]
# The C library uses `rep movsb` for long copies, which callgrind counts as an instruction for each byte.
NO_REP_MOVSB = "glibc.cpu.x86_rep_movsb_threshold=0x10000000:glibc.cpu.x86_rep_stosb_threshold=0x10000000"


class CountedNodes(Nodes):
    """Three nodes, each in a rack of its own name. The tool writes its files to `results`."""

    def __init__(self, tool: list[str], results: Path) -> None:
        self.tool, self.results = tool, results
        results.mkdir(parents=True)
        # A small reserve has a small ballast, which a node writes in its first seconds.
        flags = ("--shards", "1", "--disk-reserve", "1MiB")
        super().__init__(3, lambda name: ("--rack", name, *flags), {"GLIBC_TUNABLES": NO_REP_MOVSB})

    def start(self, name: str) -> None:
        file = f"--{self.tool[0].removeprefix('--tool=')}-out-file={self.results / name}"
        # Otherwise a busy thread keeps the one for heartbeats from running.
        self.commands[name] = ["valgrind", "--quiet", "--fair-sched=yes", *self.tool, file, *self.commands[name]]
        super().start(name)

    def tell(self, *command: str) -> None:
        """Gives a command to each node's callgrind."""
        calls = [
            subprocess.Popen(["vgdb", f"--pid={process.pid}", *command], stderr=subprocess.DEVNULL)
            for process in self.processes.values()
        ]
        assert all(call.wait() == 0 for call in calls), f"vgdb {command} has failed"

    def take_counts(self, label: str) -> Counter[str]:
        """The sums of all nodes since the command `zero`. The profiles stay in a folder of this name."""
        self.tell("dump")
        folder, counts = self.results / label, Counter[str]()
        folder.mkdir(exist_ok=True)
        for profile in self.results.glob("n?.*"):
            counts += counts_of(profile.replace(folder / profile.stem))
        return counts

    def copied_bytes(self) -> int:
        """What the nodes' `memcpy` and `memmove` have copied in their lives. DHAT tells only after their end."""
        return sum(place["tb"] for file in self.results.glob("n?") for place in json.loads(file.read_text())["pps"])


def counts_of(profile: Path) -> Counter[str]:
    counts, function, callee, is_call = Counter[str](), "", "", False
    for line in profile.read_text().splitlines():
        key, _, value = line.partition("=")
        if key == "fn":
            function = value.partition("@")[0]
        elif key == "cfn":
            callee = value.partition("@")[0]
        elif key == "calls" and callee in ALLOCATORS and function not in ALLOCATORS:
            counts["allocations"] += int(value.split()[0])
        elif line.startswith(tuple("0123456789+-*")) and not is_call:
            _, instructions, system_calls, *_ = (*line.split(), "0", "0")
            counts["instructions"] += int(instructions)
            # That one is a system call only under valgrind.
            counts["system calls"] += int(system_calls) if function != "clock_gettime" else 0
        # The line after a call has what the callee has cost.
        is_call = key == "calls"
    return counts
