"""The example in Python (docs/examples/python/encrypted.py) and dlog read each other's encrypted records."""

import json
import subprocess
import sys
import unittest
from dataclasses import replace
from pathlib import Path
from unittest import mock

import nodes

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "docs" / "examples" / "python"))

import encrypted  # noqa: E402  (its folder is known only now)
from envelope import Decryption, Opener, PrivateKey, PublicKey, Record, Sealer, Unverified  # noqa: E402

# Each test has a partition of its own.
TOPIC = "secrets"
FROM_RUST, FROM_PYTHON, CHANGED, UNSIGNED = range(4)
RECORDS = [
    Record(b"ada", b"first"),
    Record(None, "zwölf".encode(), (("kind", b"test"), ("kind", b""), ("größe", None))),
    Record(b"", b""),
    Record(b"ada", None, (("why", b"erased"),)),
    Record(b"grace", b"large " * 10_000),
]


def dlog(*arguments, stdin=b""):
    return nodes.dlog(CLUSTER.servers, *map(str, arguments), stdin=stdin)


def setUpModule():
    global CLUSTER, FILES, WORDS
    CLUSTER = nodes.Nodes(1)
    unittest.addModuleCleanup(CLUSTER.stop)
    dlog("topic", "create", TOPIC, "--partitions", 4)
    FILES = {name: CLUSTER.folder / f"{name}.key" for name in ("writer", "first", "second")}
    WORDS = {
        name: subprocess.check_output([nodes.DLOG, "key", "new", file], text=True, stderr=subprocess.DEVNULL).strip()
        for name, file in FILES.items()
    }


def as_json(record):
    def text(data):
        return None if data is None else data.decode()

    headers = [{"key": name, "value": text(value)} for name, value in record.headers]
    return {"key": text(record.key), "value": text(record.value), "headers": headers}


def decryption(reader, trusted="writer"):
    return Decryption([PrivateKey(FILES[reader])], [PublicKey(WORDS[trusted])])


def sealed(partition):
    readers = [PublicKey(WORDS["first"]), PublicKey(WORDS["second"])]
    return list(map(Sealer(TOPIC, partition, readers, PrivateKey(FILES["writer"])).seal, RECORDS))


def flipped(data):
    return data[:-1] + bytes([data[-1] ^ 1])


class Encryption(unittest.TestCase):
    def test_python_reads_what_dlog_writes(self):
        lines = "".join(json.dumps(as_json(record)) + "\n" for record in RECORDS).encode()
        keys = ("--encrypt-to", WORDS["first"], "--encrypt-to", WORDS["second"], "--sign-with", FILES["writer"])
        dlog("produce", TOPIC, "--partition", FROM_RUST, "--format", "json", *keys, stdin=lines)
        for reader in ("first", "second"):
            self.assertEqual(list(encrypted.read(CLUSTER.servers, TOPIC, FROM_RUST, decryption(reader))), RECORDS)

    def test_a_sealer_draws_a_new_key_in_another_process(self):
        sealer = Sealer(TOPIC, 0, [PublicKey(WORDS["first"])], None)
        before = sealer.envelope
        with mock.patch("os.getpid", return_value=-1):
            sealer.seal(RECORDS[0])
        self.assertNotEqual(sealer.envelope, before)

    def test_dlog_reads_what_python_writes(self):
        encrypted.write(CLUSTER.servers, TOPIC, FROM_PYTHON, sealed(FROM_PYTHON))
        for reader in ("first", "second"):
            keys = ("--decrypt-with", FILES[reader], "--trust", WORDS["writer"])
            printed = dlog("consume", TOPIC, "--partition", FROM_PYTHON, "--format", "json", *keys).splitlines()
            found = [{name: json.loads(line)[name] for name in ("key", "value", "headers")} for line in printed]
            self.assertEqual(found, list(map(as_json, RECORDS)))

    def run_example(self, command, partition, *keys, stdin=b""):
        line = [sys.executable, encrypted.__file__, command, TOPIC, f"--partition={partition}", *keys]
        ran = subprocess.run([*line, "--server", CLUSTER.servers], input=stdin, capture_output=True, timeout=120)
        return ran.returncode, ran.stdout, ran.stderr.decode()

    def test_the_program_writes_without_a_signature(self):
        code, _, said = self.run_example("write", UNSIGNED, "--encrypt-to", WORDS["first"], stdin=b"one\ntwo\n")
        self.assertEqual(code, 0, said)
        self.assertEqual(
            dlog("consume", TOPIC, "-p", UNSIGNED, "--any-producer", "--decrypt-with", FILES["first"]), b"one\ntwo\n"
        )

    def test_the_program_stops_at_a_changed_record(self):
        first, second, *rest = sealed(CHANGED)
        encrypted.write(CLUSTER.servers, TOPIC, CHANGED, [first, replace(second, value=flipped(second.value)), *rest])
        code, printed, said = self.run_example("read", CHANGED, "--any-producer", "--decrypt-with", FILES["first"])
        self.assertEqual((code, printed), (1, b"first\n"))
        self.assertIn(f"offset 1 of partition {CHANGED}: changed", said)

    def test_python_names_the_cause(self):
        first, second, third, *_ = sealed(0)
        [(name, envelope)] = first.headers
        usual = decryption("first")
        cases = [
            ("plain", usual, [RECORDS[0]]),
            ("malformed", usual, [replace(first, headers=((name, envelope[:-1]),))]),
            ("changed", usual, [replace(first, headers=((name, flipped(envelope)),))]),
            ("changed", usual, [replace(first, key=b"eve")]),
            ("untrusted", decryption("first", trusted="second"), [first]),
            ("misplaced", usual, sealed(1)[:1]),
            ("not_for_key", decryption("writer"), [first]),
            ("repeated", usual, [first, first]),
            ("out_of_order", replace(usual, allow_gaps=True), [first, third, second]),
            ("gap", usual, [first, third]),
            ("gap", usual, [second]),
        ]
        for cause, keys, (*good, bad) in cases:
            with self.subTest(cause):
                opener = Opener(TOPIC, 0, 0, keys)
                for record in good:
                    opener.open(record)
                self.assertRaisesRegex(Unverified, f"^{cause}$", opener.open, bad)


if __name__ == "__main__":
    unittest.main()
