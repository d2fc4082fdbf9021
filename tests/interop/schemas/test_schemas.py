"""`consume --decode`, `produce --schema` and `dlog schema`, judged by Confluent's serializers."""

import base64
import json
import resource
import signal
import ssl
import subprocess
import unittest

import serializers
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from nodes import DLOG, Nodes, new_certificates, until
from registry import EVOLVED, HOURLY, HOURS, UUID, Registry, avro, registration


def setUpModule():
    global CLUSTER, REGISTRY
    CLUSTER = Nodes(1, lambda _: ["--auto-create-topics"])
    unittest.addModuleCleanup(CLUSTER.stop)
    REGISTRY = Registry(CLUSTER.servers)
    unittest.addModuleCleanup(REGISTRY.stop)


def start(*arguments, **options):
    pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
    environment = CLUSTER.environment | {"DLOG_SERVER": CLUSTER.servers}
    return subprocess.Popen([DLOG, *arguments], env=environment, cwd=CLUSTER.folder, **pipes, **options)


def run(line, *more, stdin=b"", code=0, **options):
    """Returns standard output and standard error."""
    process = start(*line.split(), *more, **options)
    printed, said = process.communicate(stdin if isinstance(stdin, bytes) else stdin.encode(), timeout=120)
    assert process.returncode == code, f"dlog {line} {more} ended with {process.returncode}: {said}"
    return printed.decode(errors="replace"), said.decode()


def write_framed(topic, *values):
    """Writes pairs of an id and data."""
    framed = (base64.b64encode(b"\0" + number.to_bytes(4, "big") + data).decode() for number, data in values)
    run(f"produce {topic} --format json", stdin="".join(json.dumps({"value": {"base64": v}}) + "\n" for v in framed))


def stored(topic):
    return run(f"consume {topic} -f json")[0]


class Serializers(unittest.TestCase):
    def test_each_reads_what_the_other_writes(self):
        for name, form in serializers.formats(REGISTRY.url, CLUSTER.folder).items():
            with self.subTest(name):
                serializers.write(CLUSTER.servers, name, form)
                for source in "topic:_schemas", f"{REGISTRY.url}/under/a/path/":
                    self.assertEqual(
                        run(f"consume {name} --decode --schema-registry {source}"), (form.printed + "\n", "")
                    )
                run(f"produce {name} --schema {name}-value", *form.message, stdin=form.printed)
                decoded = run(f"consume {name} --decode -n 1 -f json")[0]
                self.assertEqual(json.loads(decoded)["value_schema"]["type"], name)
                run(f"produce {name} --format json", stdin=decoded)
                for message in serializers.read(CLUSTER.servers, name, 3):
                    self.assertEqual(form.deserializer(message.value(), serializers.context(name)), form.order)

    def test_an_id_in_a_header_needs_the_url_if_it_is_a_guid(self):
        conf = {"schema.id.serializer": header_schema_id_serializer}
        for name, form in serializers.formats(REGISTRY.url, CLUSTER.folder, **conf).items():
            serializers.write(CLUSTER.servers, f"{name}.guid", form)
            self.assertEqual(
                run(f"consume {name}.guid --decode --schema-registry", REGISTRY.url)[0], form.printed + "\n"
            )
            self.assertIn("URL", run(f"consume {name}.guid --decode", code=1)[1])
        prefix = b"\0" + REGISTRY.register("header", '"int"')["id"].to_bytes(4, "big")
        headers = [{"key": "__value_schema_id", "value": {"base64": base64.b64encode(prefix).decode()}}]
        run("produce header --format json", stdin=json.dumps({"value": "\x06", "headers": headers}))
        run("produce header --format json", stdin=run("consume header --decode -f json")[0])
        self.assertEqual(run("consume header --decode -f", "%v %S %h\\n")[0].splitlines()[-1], "3 1 ")

    def test_keys_have_the_same_bytes(self):
        client = SchemaRegistryClient({"url": REGISTRY.url})
        for name, schema, key in (
            ("text", '"string"', 'a"b'),
            ("long", '"long"', 17),
            ("pair", avro("K", n="int"), {"n": 1}),
        ):
            context = SerializationContext(name, MessageField.KEY)
            theirs = AvroSerializer(client, schema, conf=serializers.BY_TOPIC)(key, context)
            run(f"produce {name} --key-json /k --key-schema {name}-key", stdin=json.dumps({"k": key}))
            run(f"produce {name} --format json", stdin=run(f"consume {name} --decode-key -f json")[0])
            self.assertEqual([one.key() for one in serializers.read(CLUSTER.servers, name, 2)], [theirs] * 2)
        self.assertEqual(run("consume text --decode-key -n 1 -f %k --where", 'key=a"b')[0], '"a\\"b"')


class Lines(unittest.TestCase):
    def test_lines_as_people_save_them_give_the_records_of_clean_ones(self):
        money = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
        REGISTRY.register("saved.avro", avro("R", n="long", x=money))
        REGISTRY.register("saved.protobuf", 'syntax="proto3"; message R { int64 n = 1; double x = 2; }', "PROTOBUF")
        clean = '{"n":1000,"x":1.5}\n{"n":9223372036854775807,"x":0}\n'
        saved = '\ufeff{"x": 1.50, "n": 1e3}\r\n\r\n  \n{"n":9223372036854775807.0,"x":0E-7}\r\n\r\n'
        for name in "saved.avro", "saved.protobuf":
            for lines in clean, saved:
                run(f"produce {name} --schema {name}@1", stdin=lines)
            values = [json.loads(line)["value"] for line in stored(name).splitlines()]
            self.assertEqual(values[2:], values[:2])
            said = run(f"produce {name} --schema {name}", stdin='{"n":1,"x":1}\n\n{"n":1.5,"x":1}\n{}', code=1)[1]
            self.assertIn("line 3: /n: 1.5 is not a whole number", said)
            self.assertEqual(len(stored(name).splitlines()), 5)

    def test_records_are_encoded_and_then_sealed(self):
        REGISTRY.register("sealed-value", avro("R", n="long"))
        public = json.loads(run("key new reader.key -o json")[0])["public_key"]
        run("produce sealed --schema sealed-value --transaction --encrypt-to", public, stdin='{"n":1}\n{"n":2}')
        run("produce sealed --schema sealed-value --transaction --encrypt-to", public, stdin='{"n":3}\n{}', code=1)
        self.assertEqual(
            run("consume sealed --decode --where /n>1 --any-producer --decrypt-with reader.key")[0], '{"n":2}\n'
        )

    def test_what_a_rule_encrypts_is_never_written_in_plain_text(self):
        rules = [("domainRules", "ENCRYPT"), ("encodingRules", "ENCRYPT_PAYLOAD"), ("domainRules", "CEL")]
        for number, (place, kind) in enumerate(rules, 1):
            line = registration(kind, number, '"string"', ruleSet={place: [{"name": "r", "type": kind}]})
            run("produce rules --format json", stdin=line)
        run("topic create ruled")
        produce = "produce ruled --schema-registry topic:rules"
        named = json.dumps({"value": '"secret"', "value_schema": {"id": 1}})
        for flags in "--schema ENCRYPT", "--schema 2", "--key secret --key-schema 1", "--format json":
            self.assertIn("plain text", run(f"{produce} {flags}", stdin=named, code=1)[1])
        self.assertEqual(stored("ruled"), "")
        self.assertIn("is not applied", run(f"{produce} --schema CEL", stdin='"a"')[1])

    def test_what_tools_print_is_taken_or_named(self):
        REGISTRY.register("printed-key", '"string"')
        run("produce printed --key-schema printed-key --key-separator :", stdin='"abc":1\nabc:2\nnull:3')
        self.assertEqual(run("consume printed --decode-key -f %k")[0], '"abc""abc""null"')
        self.assertIn("an Avro file", run("produce printed", stdin=b"Obj\x01\x04\x14avro.codec\n", code=2)[1])

    def test_contradictions_are_usage_errors_that_show_no_password(self):
        for line in [
            "consume t --decode --no-values",
            "consume t --on-undecodable raw",
            "consume t --decode --schema-registry localhost:8081",
            "consume t --decode --schema-registry http://ada:secret@127.0.0.1:1",
            "consume t --decode --schema-registry-login reader.key",
            "produce t --message a.B",
            "produce t --key-schema 1",
        ]:
            self.assertNotIn("secret", run(line, code=2)[1], line)


class Registries(unittest.TestCase):
    def test_the_topic_and_the_url_show_the_same(self):
        number = REGISTRY.register("a/b c", '"int"')["id"]
        REGISTRY.register("a/b c", '"long"')
        for line in ["list"], ["show", "a/b c"], ["show", "a/b c@1"], ["show", str(number)]:
            shown = run("schema", *line, "-o", "json")
            self.assertEqual(run("schema", *line, "-o", "json", "--schema-registry", REGISTRY.url), shown)
        self.assertEqual(run("schema show", "a/b c")[0], '"long"\n')
        self.assertIn("has no version 3", run("schema show", "a/b c@3", code=1)[1])

    def test_a_follower_waits_for_an_outage_and_finds_new_schemas(self):
        self.addCleanup(REGISTRY.failures.clear)
        run("topic create followed")
        followers = [
            start("consume", "followed", "-F", "--decode", "--schema-registry", source)
            for source in (REGISTRY.url, "topic:_schemas")
        ]
        for kind, data, printed in ("int", b"\x02", b"1\n"), ("string", b"\x02a", b'"a"\n'):
            REGISTRY.failures += [503, 429]
            write_framed("followed", (REGISTRY.register(f"followed.{kind}", f'"{kind}"')["id"], data))
            self.assertEqual([follower.stdout.readline() for follower in followers], [printed] * 2)
        for follower in followers:
            follower.terminate()
            follower.communicate()

    def test_a_group_that_is_stopped_during_an_outage_misses_no_record(self):
        self.addCleanup(REGISTRY.failures.clear)
        write_framed("outage", (REGISTRY.register("outage", '"int"')["id"], b"\x02"))
        line = f"consume outage -g g --decode --on-undecodable raw --schema-registry {REGISTRY.url}"
        REGISTRY.failures += [500] * 1000
        self.assertIn("answers with 500", run(f"{line} --timeout 5s", code=1)[1])
        asked, follower = len(REGISTRY.asked), start(*line.split(), "-F")
        until(lambda: len(REGISTRY.asked) > asked, "it asks")
        follower.send_signal(signal.SIGINT)
        self.assertEqual((follower.communicate()[0], follower.returncode), (b"", 130))
        REGISTRY.failures.clear()
        self.assertEqual(run(line)[0], "1\n")

    def test_tls_and_a_password(self):
        certs, tls = CLUSTER.folder / "registry", ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        new_certificates(certs)
        tls.load_cert_chain(certs / "n1/tls.crt", certs / "n1/tls.key")
        registry = Registry(CLUSTER.servers, tls)
        self.addCleanup(registry.stop)
        line = f"schema list --schema-registry {registry.url}"
        self.assertIn("--schema-registry-ca", run(line, code=1)[1])
        for login, registry.login in ("ada:a:b\r\n", "Basic YWRhOmE6Yg=="), ("token\n", "Bearer token"):
            self.assertIn("--schema-registry-login", run(line, "--schema-registry-ca", certs / "ca.crt", code=1)[1])
            (certs / "login").write_text(login)
            run(line, "--schema-registry-ca", certs / "ca.crt", "--schema-registry-login", certs / "login")

    def test_a_url_is_asked_once_for_an_unknown_id_and_not_for_ever_new_ones(self):
        line = f"consume unknown --decode --on-undecodable raw --schema-registry {REGISTRY.url}"
        write_framed("unknown", *[(70_000, b"")] * 50)
        self.assertIn("50 keys or values", run(line)[1])
        self.assertEqual(REGISTRY.asked.count("/schemas/ids/70000"), 1)
        write_framed("unknown", *((70_001 + more, b"") for more in range(100)))
        self.assertIn("over 100", run(line, code=1)[1])

    def test_imports_come_only_from_within_the_proto_path(self):
        (CLUSTER.folder / "protos").mkdir()
        for name in "protos/inside", "outside":
            (CLUSTER.folder / f"{name}.proto").write_text("message Imported {}")
        (CLUSTER.folder / "protos/link.proto").symlink_to("../outside.proto")
        for name, code in ("inside", 0), ("../outside", 1), (f"{CLUSTER.folder}/outside", 1), ("link", 1):
            schema = f'import "{name}.proto"; message M {{ optional Imported i = 1; }}'
            number = REGISTRY.register("imports", schema, "PROTOBUF")["id"]
            run(f"produce imports --schema {number} --proto-path protos", stdin='{"i":{}}', code=code)

    def test_a_topic_that_loses_its_schemas_is_named(self):
        run("topic create short --config retention.ms=7d")
        self.assertIn("retention deletes", run("schema list --schema-registry topic:short")[1])
        run("topic create _other")
        REGISTRY.register("any", '"int"')
        self.assertIn("without _schemas", run("cluster backup saved --topic _other")[1])


class Files(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        order = avro("Order", n="long", item="string")
        files = {
            "order.avsc": order,
            "saved.json": "\ufeff" + json.dumps(json.loads(order), indent=2, sort_keys=True).replace("\n", "\r\n"),
            "dashed.avsc": avro("my-order"),
            "part.proto": 'syntax = "proto3"; message Part { int32 n = 1; }',
            "whole.proto": 'syntax = "proto3"; import "part.proto"; message A {} message Whole { Part p = 2; }',
            "rules.json": '{"type": "object"}',
        }
        for name, text in files.items():
            (CLUSTER.folder / name).write_text(text)

    def test_the_advice_leads_from_a_file_to_its_first_record(self):
        for topic, source in ("first", "topic:added"), ("second", REGISTRY.url):
            at, line = ("--schema-registry", source), '{"n":1,"item":"tea"}\n'
            add = run(f"produce {topic} --schema ./order.avsc", *at, code=1)[1].split("`dlog ")[1].split("`")[0]
            self.assertIn("added version 1", run(add, *at)[0])
            self.assertIn("unchanged version 1", run(add, *at)[0])
            run(f"produce {topic} --schema {topic}-value", *at, stdin=line)
            run("schema add part part.proto", *at)
            run("schema add whole whole.proto --reference part.proto=part", *at)
            run(f"produce {topic} --schema whole --message Whole", *at, stdin='{"p":{}}')
            self.assertEqual(run(f"consume {topic} --decode", *at)[0], line + '{"p":{"n":0}}\n')
            self.assertIn("json schema", run("schema add rules rules.json", *at)[0])
        self.assertIn("unchanged", run("schema add first-value saved.json --schema-registry topic:added")[0])
        self.assertIn('"cleanup.policy":"compact"', run("topic describe added -o json")[0])
        REGISTRY.frozen.add("frozen")
        self.assertIn("incompatible", run("schema add frozen order.avsc --schema-registry", REGISTRY.url, code=1)[1])

    def test_nothing_is_added_that_a_registry_would_refuse_or_whose_id_may_be_taken(self):
        for file, why in ("dashed.avsc", "no name in Avro"), ("whole.proto", "--reference"), ("none", "can't read"):
            self.assertIn(why, run(f"schema add s {file} --schema-registry topic:unmade", code=1)[1])
        run("topic describe unmade", code=1)
        run("topic create trimmed --partitions 1")
        run("topic create split --partitions 2")
        run("schema add s order.avsc --schema-registry topic:trimmed")
        run("topic trim trimmed --to 1 --yes")
        for topic, why in ("trimmed", "lost records"), ("split", "several partitions"):
            self.assertIn(why, run(f"schema add s part.proto --schema-registry topic:{topic}", code=11)[1])

    def test_records_without_a_frame_are_read_by_a_file(self):
        run("produce bare.avro", stdin=b"\0\x06tea\n\x04\x06pot")
        self.assertEqual(run("consume bare.avro --schema order.avsc --where /n<1"), ('{"n":0,"item":"tea"}\n', ""))
        run("produce bare.protobuf", stdin=b"\x12\x02\x08\x07")
        write_framed("bare.protobuf", (REGISTRY.register("bare", '"int"')["id"], b"\x02"))
        line = "consume bare.protobuf --schema whole.proto --message Whole --typed"
        self.assertIn("--decode", run(line, code=1)[1])
        self.assertEqual(run(line, "--decode")[0], '{"p":{"n":7}}\n1\n')


class Conditions(unittest.TestCase):
    def test_old_records_meet_them_by_the_newest_version_and_are_printed_as_written(self):
        for kind, (old, new) in EVOLVED.items():
            topic = f"evolved.{kind}"
            run(f"produce {topic} --schema {REGISTRY.register(f'{topic}-O', old, kind)['id']}", stdin='{"amount":5}')
            REGISTRY.register(f"{topic}-O", new, kind)
            for source in "topic:_schemas", REGISTRY.url:
                line = f"consume {topic} --decode --schema-registry {source} --where /total=5 --where /amount=5"
                self.assertEqual(run(line, "--where", "/cancelled=false"), ('{"amount":5}\n', ""))

    def test_fields_compare_by_their_types(self):
        run(f"produce hours --schema {REGISTRY.register('hours-value', HOURLY)['id']}", stdin=HOURS)
        counts = {"/loc>2024-03-02": 23, "/tm>=9:00": 15, "/tm<=12:00": 13, "/d=2024-3-2": 24, "/n>10": 23}
        for condition, count in (counts | {"/n/int=9": 1, "/oracle<2": 2, f"/id={UUID.upper()}": 24}).items():
            printed, said = run("consume hours --decode --where", condition)
            self.assertEqual((len(printed.splitlines()), said), (count, ""), condition)
        self.assertIn("as text", run("consume hours --decode --where /d>March")[1])
        self.assertIn("base64", run("consume hours --decode --where /b=abc")[1])


class Doubts(unittest.TestCase):
    def test_the_url_is_told_the_subject_and_a_wrong_path_is_named(self):
        number = REGISTRY.register("asked-value", '"int"')["id"]
        write_framed("asked", (number, b"\x02"))
        run("consume asked --decode --schema-registry", REGISTRY.url)
        self.assertIn(f"/schemas/ids/{number}?subject=asked-value", REGISTRY.asked)
        self.assertIn("the path", run("consume asked --decode --schema-registry", f"{REGISTRY.url}/api", code=1)[1])

    def test_each_topic_finds_the_id_of_its_own_context(self):
        lines = registration("here-value", 1, '"int"') + registration(":.eu:there-value", 1, '"boolean"')
        run("produce contexts --format json", stdin=lines + registration("by-hand", 2, {"type": "int"}))
        for topic in "here", "there":
            write_framed(topic, (1, b"\x01"))
        printed, said = run("consume here there --decode --schema-registry topic:contexts -f", "%t=%v\\n")
        self.assertEqual(sorted(printed.split()), ["here=-1", "there=true"])
        self.assertIn("subject by-hand in topic contexts is ignored", said)

    def test_of_two_versions_of_a_reference_the_first_counts(self):
        for symbols in ["NEW", "PAID"], ["NEW", "CANCELLED", "PAID"]:
            REGISTRY.register("Status", json.dumps({"type": "enum", "name": "Status", "symbols": symbols}))
        status, item = ({"name": name, "subject": name, "version": 1} for name in ("Status", "Item"))
        REGISTRY.register("Item", avro("Item", s="Status"), references=[status])
        order = REGISTRY.register("Order", avro("Order", s="Status"), references=[status | {"version": 2}, item])
        write_framed("diamond", (order["id"], b"\x02"))
        printed, said = run("consume diamond --decode")
        self.assertEqual(printed, '{"s":"CANCELLED"}\n')
        self.assertIn("reaches Status both as version 2", said)

    def test_other_framings_are_named_and_counted(self):
        run("produce foreign -H apicurio.value.globalId=7", stdin="b")
        run("produce foreign", stdin=b"\x03\0" + b"a" * 17 + b"\n\x02\x04\nplain text\n")
        said = run("consume foreign --decode --where /n=1")[1]
        for part in "Apicurio", "Glue", "binary data", "3 keys or values":
            self.assertIn(part, said)


class Limits(unittest.TestCase):
    def test_what_is_beyond_them_is_refused_quickly_and_with_little_memory(self):
        def reference(subject):
            return [{"name": subject, "subject": subject, "version": 1}]

        padded = '"int"' + " " * 900_000
        cases = {
            "100 levels": (avro("L", n=["null", "L"]), "AVRO", [], b"\x02" * 500_000),
            "64 MiB": ('{"type":"array","items":"null"}', "AVRO", [], b"\xfe\xff\xff\xff\x7f\0"),
            "cut short": ('"string"', "AVRO", [], b"\xfe\xff\xff\xff\xff\x7f"),
            "40 levels": ("message M {" * 50_000, "PROTOBUF", [], b"\0"),
            "a cycle": ('"int"', "AVRO", reference("cycle"), b"\0"),
            "256 references": ('"int"', "AVRO", reference("chain0"), b"\0"),
            "4 MiB": (padded, "AVRO", reference("large0"), b"\0"),
        }
        lines = [registration("cycle", 100, '"int"', references=reference("cycle"))]
        lines += [
            registration(f"chain{n}", 200 + n, '"int"', references=reference(f"chain{n + 1}")) for n in range(300)
        ]
        lines += [registration(f"large{n}", 600 + n, padded, references=reference(f"large{n + 1}")) for n in range(5)]
        for number, (text, kind, references, _) in enumerate(cases.values(), 1):
            lines.append(registration(f"case{number}", number, text, kind, references=references))
        run("produce hostile_schemas --format json", stdin=b"".join(lines))
        write_framed("hostile", *((number, case[-1]) for number, case in enumerate(cases.values(), 1)))

        def limit():
            resource.setrlimit(resource.RLIMIT_DATA, (256 << 20,) * 2)
            # An optimised build needs a twentieth of this.
            resource.setrlimit(resource.RLIMIT_CPU, (5, 5))

        for offset, reason in enumerate(cases):
            line = f"consume hostile --decode --from {offset} --schema-registry topic:hostile_schemas"
            self.assertIn(reason, run(line, code=1, preexec_fn=limit)[1])

    def test_what_is_within_them_is_read_with_512_mib(self):
        wide = "".join(f"message M{n} {{ int32 a = 1; string b = 2; M0 c = 3; }}" for n in range(49_990))
        cases = [
            (wide, b"\x08\x01", 15),
            ("message M { repeated E e = 1; } message E {}", b"\x0a\0" * 5_000_000, 15_000_008),
        ]
        run("topic create large large_schemas --partitions 1 --config max.batch.bytes=16MiB")

        def limit():
            resource.setrlimit(resource.RLIMIT_DATA, (512 << 20,) * 2)

        for number, (text, data, length) in enumerate(cases, 1):
            line = registration(f"s{number}", number, f'syntax = "proto3"; {text}', "PROTOBUF")
            run("produce large_schemas --format json --timeout 60s", stdin=line)
            write_framed("large", (number, b"\0" + data))
            line = "consume large --decode --from -1 --schema-registry topic:large_schemas --timeout 60s"
            self.assertEqual(len(run(line, preexec_fn=limit)[0]), length)
