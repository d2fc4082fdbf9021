"""Records, segments, keys and schemas."""

import base64
import json

from differential import build
from differential.wire import until

from .catalogue import ONE_RECORD, back_up_and_restore, named, write_and_read


def event(number):
    return json.dumps({"id": f"k{number}", "kind": number % 100, "time": 1_700_000_000_000 + number, "text": "x" * 99})


def records(w):
    """of 160 bytes"""
    w.write("events", map(event, range(w.size)))
    w.quiet.command("topic create t")
    w.all.command("produce t events --key-json /id --timestamp-json /time --batch-bytes 16KiB")
    (w.folder / "key.pub").write_bytes(w.quiet.command("key new key"))
    w.values["middle"] = 1_700_000_000_000 + w.size // 2

    def one_round():
        write_and_read(w)
        w.one.command("offsets t --at {middle}")
        w.one.http("GET topics/t/records?newest=50")
        w.one.kafka(build.list_offsets(w.topic("t"), w.values["middle"]), "by time")
        for flags in ["", " -f json", " --where /kind=7"]:
            w.all.command(f"consume t{flags}")
        w.all.grpc("Log.Consume", "all", topic=named("t"))
        w.all.command("sql 'SELECT kind, count(*) FROM t GROUP BY kind'")
        w.one.command("sql 'SELECT * FROM t LIMIT 1'")

    yield one_round
    w.quiet.command("topic create copy sealed")
    w.all.command("produce copy events --compression zstd")
    w.all.command("produce copy events --transaction")
    w.all.http("POST topics/copy/records?lines", (w.folder / "events").read_bytes())
    w.all.command("produce sealed events --encrypt-to key.pub")
    w.all.command("consume sealed --decrypt-with key --any-producer")
    back_up_and_restore(w)
    w.values |= {"mirror": w.add_cluster(), "source": w.address}
    for verb in ["check", "run --once", "status", "verify", "promote --yes"]:
        w.all.command(f"mirror {verb} --source {{source}} -s {{mirror}} --topic t")
    w.one.grpc("Copies.DescribeCopies")
    w.one.grpc("Copies.NoteCopies")
    w.all.grpc("Replicas.Salvage", topic=named("t"))
    w.restart()
    w.stop_first()
    w.all.command("verify --data-dir n1")
    segment = max((w.folder / "n1").rglob("*.segment"), key=lambda path: path.stat().st_size)
    journal = min(path for path in (w.folder / "n1").glob("*/journal/*") if path.stem.isdigit())
    w.values |= {"segment": segment, "log": segment.parent, "journal": journal}
    for kind in ["segment", "log", "journal"]:
        w.all.command(f"inspect {kind} {{{kind}}}")
    w.all.command("recover --data-dir n1 --dry-run", codes=[0, 1, 11])


def fill_segments(w, settings=""):
    w.quiet.command(f"topic create t --config segment.bytes=64KiB {settings}")
    w.quiet.command("produce t --batch-bytes 40KiB", (b"x" * 33_000 + b"\n") * w.size)


def segments(w):
    """of one partition"""
    fill_segments(w)

    def one_round():
        write_and_read(w)
        w.one.command("topic describe t")
        w.one.command("offsets t --at -1s")

    yield one_round
    w.restart()
    w.one.command("topic trim t --to 1 --yes")
    w.one.grpc("Admin.TrimPartition", topic=named("t"), to=2)
    w.one.kafka(build.delete_records(w.topic("t"), 3))
    w.all.command("topic delete t --yes")


def tiered(w):
    """segments in an object store"""
    fill_segments(w, "--config remote.storage.enable=true --config local.retention.bytes=128KiB")
    until(lambda: len(list((w.folder / "n1").rglob("*.segment"))) < 10, "the uploads")

    def one_round():
        write_and_read(w)
        w.one.command("tier check")
        w.one.grpc("Admin.CheckTier")
        w.one.command("tier status t")
        w.one.http("GET topics/t/tier")
        w.one.grpc("Admin.DescribeTier", topic=named("t"))
        w.all.command("consume t")

    yield one_round
    w.values["store"] = w.store
    w.all.command("tier recover {store} recovered")
    w.one.command("tier reset --dry-run", codes=[0, 1, 11])
    w.restart()


def keys(w):
    """of a table"""
    w.write("events", map(event, range(w.size)))
    w.quiet.command("kv create t --partitions 3")
    key = base64.b64encode(b"k7").decode()

    def load():
        w.quiet.command("produce t events --key-json /id")
        return w.quiet.command("kv list t --count 1"), None

    w.all.timed("command", "produce t", "and its index", load)

    def one_round():
        one = w.one
        for line in ["put t new x", "get t new", "delete t new", "list t --prefix k1234 --count 5"]:
            one.command(f"kv {line}")
        one.http("PUT topics/t/keys/new", b"x")
        one.http("GET topics/t/keys/new")
        one.http("DELETE topics/t/keys/new")
        one.http("GET topics/t/keys?limit=50")
        one.grpc("Kv.Get", topic=named("t"), key=key)
        one.grpc("Kv.List", topic=named("t"), limit=50)
        write = {"topic": named("t"), "records": [ONE_RECORD[0] | {"key": key}]}
        one.grpc("Kv.AppendIf", write=write, exists=True)
        one.command("kv create other{round}")
        w.all.command("kv list t --values")
        w.all.command("kv watch t --count {size}")

    yield one_round
    w.quiet.command("produce t events --key-json /id")
    w.one.grpc("Admin.CompactPartition", topic=named("t"), dry_run=True)
    w.all.command("topic compact t --wait")
    w.restart()


def schema(name, fields=1):
    fields = [{"name": f"f{number}", "type": "int", "default": 0} for number in range(fields)]
    return {"schema": json.dumps({"type": "record", "name": name, "fields": fields})}


def schemas(w):
    """in subjects of their own"""
    for number in range(w.size):
        w.quiet.http(f"POST /subjects/s{number}/versions", schema(f"r{number}"))
    w.quiet.command("topic create t")

    def one_round():
        one, new = w.one, schema(f"new{w.values['round']}")
        one.http("POST /subjects/new{round}/versions", new)
        one.http("POST /subjects/new{round}", new)
        one.http("POST /compatibility/subjects/new{round}/versions/latest", new)
        for path in ["subjects/s1/versions", "subjects/s1/versions/1", "subjects/s1/versions/1/referencedby"]:
            one.http(f"GET /{path}")
        for path in ["schemas/ids/1", "schemas/ids/1/versions", "schemas/ids/1/subjects", "config", "mode"]:
            one.http(f"GET /{path}")
        one.http("PUT /config/new{round}", {"compatibility": "FULL"})
        one.http("DELETE /subjects/new{round}")
        w.write("own.avsc", [schema("own", 1 + w.values["round"])["schema"]])
        one.command("schema add own own.avsc")
        one.command("schema show own")
        one.command("schema config own")
        one.command("produce t --schema own", b'{"f0":1}\n')
        one.command("consume t --decode -n 1")
        one.http("GET topics/t/decoded?at=0:0")
        w.values["subject"] = f"s{w.values['round'] + 2}"
        one.command("schema delete {subject}")
        w.all.command("schema list")
        w.all.http("GET /subjects")
        w.all.http("GET /schemas")

    yield one_round
    w.all.command("schema adopt")
    w.restart()
