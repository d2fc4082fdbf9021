"""SQL and the export with `--decode`."""

import datetime
import json
from decimal import Decimal

import duckdb
import polars
import psycopg
from querying import Case, flights, lines
from registry import EVOLVED, FLIGHT_AVRO, FLIGHT_PROTOBUF, HOURLY, HOURS, UUID, avro, registration
from sql_answers import QUERIES, same

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 22, "scale": 2}


class Decoding(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.topic("_schemas")

    def register(self, topic, number, schema, kind="AVRO", version=1):
        self.dlog("produce _schemas --format json", stdin=registration(f"{topic}-value", number, schema, kind, version))

    def columns(self, table):
        return ", ".join(f"{row[0]} {row[1]}" for row in self.rows(f"describe {table}", "--decode") if row[0][0] != "_")


class Queries(Decoding):
    def test_the_flights_give_the_answers_of_their_json(self):
        some = b"".join(flights().splitlines(True)[::7])
        self.topic("flights", some, "--partitions 3", "--key-json /tailnum")
        for number, (kind, schema) in enumerate([("AVRO", FLIGHT_AVRO), ("PROTOBUF", FLIGHT_PROTOBUF)], 1):
            self.register(kind.lower(), number, schema, kind)
            self.topic(kind.lower(), some, "--partitions 3", f"--key-json /tailnum --schema {number}")
        with self.serve("--decode").postgres() as postgres:
            for query in QUERIES:
                wanted = postgres.execute(query, binary=True).fetchall()
                for topic in "avro", "protobuf":
                    got = postgres.execute(query.replace("flights", topic), binary=True).fetchall()
                    self.assertTrue(wanted and same(got, wanted), f"{topic}: {query}\n{got}\n{wanted}")
        for query in "select count(*) from avro", "select * from topic('avro', 'dest text') limit 1":
            self.assertEqual(self.dlog("sql", query)[1].count("--decode"), 1, query)

    def test_types_come_from_all_schemas_and_decimals_are_exact(self):
        self.register("orders", 11, avro("O", n="int", total=MONEY, zip="string", x=["null", "double"]))
        self.topic("orders")
        self.assertEqual(self.columns("orders"), "n bigint, total decimal(22,2), zip text, x double")
        order = '{"n":1,"total":12345678901234567890.10,"zip":"2013-01-01T00:00:00Z","x":"NaN"}'
        self.dlog("produce orders --schema 11 --key 7 --key-schema 13", stdin=lines(order), code=1)
        self.dlog("produce _schemas --format json", stdin=registration("orders-key", 13, '"string"'))
        self.dlog("produce orders --schema 11 --key ada --key-schema 13", stdin=lines(order, order))
        self.register("orders", 12, avro("O", n="double", gift="boolean"), version=2)
        self.assertEqual(self.columns("orders"), "n double, total decimal(22,2), zip text, x double, gift boolean")
        with self.serve("--decode", "--decode-key").postgres() as postgres:
            query = "select sum(total), count(gift), min(_key), max(x)::text from orders"
            self.assertEqual(
                postgres.execute(query).fetchall(), [(Decimal("24691357802469135780.20"), 0, "ada", "NaN")]
            )
            self.assertEqual(postgres.execute("select _key from raw.orders").fetchone(), (b"\0\0\0\0\x0d\x06ada",))

    def test_an_undecodable_record_is_an_error_with_its_place(self):
        self.register("broken", 21, avro("B", n="int"))
        self.topic("broken", b"\0\0\0\0\x15\x02\n\0\0\0\0\x15\x02\x02\n")
        said = self.failure("select sum(n) from broken", "--decode")
        self.assertIn("offset 1 in partition 0 of broken can't be decoded with schema 21: bytes are left over", said)
        self.assertEqual(self.rows("select count(*) from broken", "--decode"), [(2,)])
        printed, said = self.dlog("sql --decode --on-undecodable raw -o csv", "select sum(n) s from broken")
        self.assertTrue(printed == "s\n1\n" and "1 key or value could not be decoded" in said, said)


class Types(Decoding):
    def test_old_records_count_by_the_newest_version(self):
        for number, (kind, (old, new)) in zip((1, 3), EVOLVED.items(), strict=True):
            topic = kind.lower()
            self.register(topic, number, old, kind)
            self.topic(topic, lines({"amount": 5}), produce=f"--schema {number}")
            self.register(topic, number + 1, new, kind, 2)
            self.dlog(f"produce {topic} --schema {topic}-value", stdin=lines({"total": 6}))
            self.dlog(f"sql export {topic} {topic} --decode")
            query = "select count(*), sum(total) from {} where not cancelled"
            for table in topic, f"topic('{topic}', 'total bigint, cancelled boolean')":
                self.assertEqual(self.rows(query.format(table), "--decode"), [(2, 11)])
            self.assertEqual(duckdb.sql(query.format(f"'{self.folder}/{topic}/*.parquet'")).fetchall(), [(2, 11)])
            printed, said = self.dlog("sql --decode -o csv", f"select sum(amount) s from {topic}")
            self.assertTrue(printed == "s\n5\n" and "all have it as total" in said, said)

    def test_values_compare_by_their_types_or_the_flag_is_named(self):
        self.register("hours", 11, HOURLY)
        self.topic("hours", HOURS, produce="--schema 11")
        counts = {"loc > date '2024-03-02'": 23, "tm >= '9:00'": 15, "tm <= '12:00'": 13, "d = '2024-3-2'": 24}
        counts |= {
            "b = 'abc'": 24,
            "n > '10'": 23,
            "oracle < '2'": 2,
            f"id = '{UUID.upper()}'": 24,
            "f = 1234567936": 24,
        }
        query = (
            "select " + ", ".join(f"count(*) filter (where {it}) c{at}" for at, it in enumerate(counts)) + " from hours"
        )
        self.assertEqual(self.rows(query, "--decode --typed"), [tuple(counts.values())])
        self.assertEqual(self.dlog("sql --decode", query)[1].count("--typed makes it"), 6)
        self.assertEqual(self.dlog("sql --decode", "select d from hours")[1].count("warning"), 0)

        self.assertIn("--typed", self.dlog("sql export hours texts --decode")[1])
        self.assertIn("without --typed", self.dlog("sql export hours texts --decode --typed", code=11)[1])
        self.dlog("sql export hours typed --decode --typed")
        self.assertIn("with --typed", self.dlog("sql export hours typed --decode", code=11)[1])
        last, query = datetime.datetime(2024, 3, 2, 23), "select max(loc), max(tm), max(d), max(b), max(f), sum(oracle)"
        wanted = [(last, last.time(), last.date(), b"abc", 1234567936, Decimal(282))]
        self.assertEqual(duckdb.sql(f"{query} from '{self.folder}/typed/*.parquet'").fetchall(), wanted)
        with self.serve("--decode", "--typed").postgres() as postgres:
            self.assertEqual(postgres.execute(f"{query} from hours", binary=True).fetchall(), wanted)

    def test_a_schema_that_is_no_record_gives_its_type_to_the_key_and_the_value(self):
        self.register("longs", 21, '"long"')
        self.register("strings", 22, '"string"')
        self.topic("longs", lines("9:9", "100:100"), produce="--schema 21 --key-schema 21 --key-separator :")
        self.topic("strings", lines('"a"'), produce="--schema 22")
        query = "select max(_key), max(_value), (select _value = 'a' from strings) a from longs"
        self.assertEqual(self.rows(query, "--decode --decode-key --typed"), [(100, 100, True)])
        self.assertEqual(self.dlog("sql --decode --decode-key", query)[1].count("--typed makes it"), 3)
        self.dlog("sql export longs longs --decode --typed")
        self.assertEqual(duckdb.sql(f"select sum(value) from '{self.folder}/longs/*.parquet'").fetchall(), [(109,)])

    def test_what_the_columns_leave_out_is_named(self):
        self.register("partial", 31, EVOLVED["PROTOBUF"][0], "PROTOBUF")
        self.topic("partial", b"\0\0\0\0\x1f\0\x18\x01\n\x03\0" + b"a" * 17)
        said = self.dlog("sql --decode", "select amount from partial")[1]
        self.assertTrue("its schema lacks" in said and "Glue" in said, said)


class Exports(Decoding):
    def exported(self, folder, columns):
        return duckdb.sql(f"select {columns} from '{self.folder}/{folder}/*.parquet' order by _offset").fetchall()

    def test_value_has_what_the_columns_lack_and_a_bad_record_ends_the_partition_before_it(self):
        self.register("t", 1, 'syntax="proto3"; message M { int32 a = 1; }', "PROTOBUF")
        self.topic("t", lines({"a": 1}), produce="--schema 1")
        self.dlog("sql export t lake --decode")
        self.register("t", 2, 'syntax="proto3"; message M { int32 a = 1; int32 b = 2; }', "PROTOBUF", 2)
        self.dlog("produce t --schema 2", stdin=lines({"a": 2, "b": 3}))
        with_unknown_field, of_unknown_schema = b"\0\0\0\0\x01\0\x08\x03\x18\x01", b"\0\0\0\0\x03\0\x08\x04"
        self.dlog("produce t", stdin=with_unknown_field + b"\n" + of_unknown_schema)
        self.assertIn("offset 3", self.dlog("sql export t lake --decode", code=1)[1])
        wanted = [(1, None), (2, b"\0\0\0\0\x02\0\x08\x02\x10\x03"), (3, with_unknown_field)]
        self.assertEqual(self.exported("lake", "a, _value"), wanted)
        self.register("t", 3, 'syntax="proto3"; message M { int32 a = 1; }', "PROTOBUF", 3)
        self.dlog("sql export t lake --decode")
        self.assertEqual(self.exported("lake", "a, _value"), [*wanted, (4, None)])

    def test_an_export_keeps_its_choice(self):
        self.register("money", 11, avro("M", total=MONEY, note=["null", "string"]))
        self.topic("money", lines('{"total":0.10}'), produce="--schema 11")
        for folder, flag, other, version in ("plain", "", "--decode", 1), ("decoded", "--decode", "", 2):
            self.dlog(f"sql export money {folder} {flag}")
            self.assertEqual(json.loads((self.folder / folder / "_export.json").read_text())["version"], version)
            self.assertIn("--decode", self.dlog(f"sql export money {folder} {other}", code=11)[1])
        rows = polars.read_parquet(self.folder / "decoded/*.parquet").select("total", "note", "_value").rows()
        self.assertEqual(rows, [(Decimal("0.10"), None, None)])


class Permissions(Decoding):
    is_closed = True

    def test_a_user_without_the_schemas_is_refused_after_another_has_read_them(self):
        self.register("t", 1, avro("R", n="int"))
        self.topic("t", lines({"n": 5}), produce="--schema 1")
        self.dlog("cert server certs sql")
        server = self.serve("--decode", "--certs", "certs/sql")

        def connect(user, topics):
            self.nodes.admin(f"user create {user} --read {topics} --save {self.folder}/{user}.login")
            token = self.nodes.settings(user, "grpc")["authorization"].split()[1]
            return server.postgres(user=user, password=token, sslmode="require")

        with connect("full", "*") as full, connect("half", "t") as half:
            self.assertEqual(full.execute("select n from t").fetchall(), [(5,)])
            with self.assertRaisesRegex(psycopg.errors.InsufficientPrivilege, "--read _schemas"):
                half.execute("select n from topic('t', 'n bigint')")
