"""SQL and the export with `--decode`."""

import json
from decimal import Decimal

import duckdb
import polars
import psycopg
from querying import Case, flights, lines
from registry import FLIGHT_AVRO, FLIGHT_PROTOBUF, avro, registration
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
