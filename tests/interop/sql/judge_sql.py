"""A real PostgreSQL with the same rows judges the answers of `dlog sql serve`. It prints the counts of the manual."""

import asyncio
import datetime
import os
import subprocess
from decimal import Decimal

import asyncpg
import pandas
import polars
import psycopg
import psycopg2
import real_postgres
import sqlalchemy
from judging import HERE, ROWS, TABLES, UPDATE, ZONES, Judged, answer, record, recorded, statements, url_of

PARAMETERS = [
    ("qty = $1", 3),
    ("id > $1", 2**40 * -1),
    ("price = $1", 19.99),
    ("big = $1", Decimal("18446744073709551614")),
    ("id = $1", Decimal(7)),
    ("amount = $1", Decimal("7.07")),
    ("item = $1", "grün"),
    ("item like $1", "t%"),
    ("paid = $1", True),
    ("qty = $1", None),
    ("item::bytea = $1", b"tea"),
    ("ts::date = $1", datetime.date(2025, 3, 30)),
    ("loc > $1", datetime.datetime(2025, 4, 3, 8)),
    ("ts > $1", datetime.datetime(2025, 4, 3, 8, tzinfo=datetime.timezone(datetime.timedelta(hours=-5)))),
    ("loc::time < $1", datetime.time(3, 0)),
    ("ts - timestamptz '2025-03-27' < $1", datetime.timedelta(days=1, hours=5)),
    ("qty = any($1)", [1, 2]),
    ("item = any($1)", ["tea", 'a,"b']),
    ("ts::date = any($1)", [datetime.date(2025, 3, 30)]),
]


class Judge(Judged):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.ports = [cls.port, real_postgres.start(cls.addClassCleanup, "timezone=UTC")]
        cls.urls = [url_of(port) for port in cls.ports]
        with psycopg.connect(cls.urls[1]) as postgres:
            for name, columns in TABLES.items():
                postgres.execute(f"create table {name} ({columns})")
                filling = f"insert into {name} select * from json_populate_recordset(null::{name}, %s)"
                postgres.execute(filling, [f"[{','.join(ROWS[name])}]"])

    def test_the_recorded_answers_are_those_of_postgresql(self):
        connections = {zone: self.connect(self.urls[1], zone) for zone in ZONES}
        answers = {
            statement: {zone: answer(connection, statement) for zone, connection in connections.items()}
            for _, statement in statements()
        }
        if os.environ.get("DLOG_JUDGE_UPDATE"):
            record(answers)
        known = recorded()
        # The rows of a statement that dlog refuses are never compared, and some are random.
        compared = [statement for wanted, statement in statements() if wanted != "refused"]
        self.assertEqual(
            [statement for statement in compared if answers[statement] != known.get(statement)], [], UPDATE
        )
        self.assert_answers(answers)

    def test_parameters_in_python(self):
        async def by_asyncpg(url, query, value):
            connection = await asyncpg.connect(url, server_settings={"TimeZone": "Asia/Tokyo"})
            try:
                return [tuple(row) for row in await connection.fetch(query, value)]
            finally:
                await connection.close()

        def by_psycopg2(url, query, value):
            with psycopg2.connect(url, options="-c TimeZone=Asia/Tokyo").cursor() as cursor:
                cursor.execute(query.replace("$1", "%s"), [value])
                return cursor.fetchall()

        def by_psycopg(form):
            def ask(url, query, value):
                with self.connect(url, "Asia/Tokyo") as connection:
                    return connection.execute(query.replace("$1", form), [value], binary=form == "%b").fetchall()

            return ask

        drivers = {"psycopg2": by_psycopg2, "psycopg": by_psycopg("%s"), "binary psycopg": by_psycopg("%b")}
        drivers["asyncpg"] = lambda *call: asyncio.run(by_asyncpg(*call))
        for name, ask in drivers.items():
            for condition, value in PARAMETERS:
                with self.subTest(f"{name}: {condition} with {value!r}"):
                    query = f"select id, ts, amount, array[qty] from t where {condition} order by id"
                    ours, theirs = (ask(url, query, value) for url in self.urls)
                    self.assertEqual(ours, theirs)
                    self.assertTrue(theirs or value is None)
        print(f"{len(drivers) * len(PARAMETERS)} parameters in Python")

    def assert_same_output(self, command, addresses, **environment):
        ours, theirs = (
            subprocess.run(
                [*command, address], capture_output=True, text=True, env=os.environ | environment, timeout=300
            )
            for address in addresses
        )
        self.assertEqual((ours.stderr, ours.stdout.splitlines()), ("", theirs.stdout.splitlines()))
        self.assertEqual(theirs.returncode, 0, theirs.stderr)
        return ours.stdout

    def test_pgjdbc(self):
        urls = [f"jdbc:postgresql://127.0.0.1:{port}/postgres?user=postgres" for port in self.ports]
        printed = self.assert_same_output(["java", "-cp", os.environ["DLOG_PGJDBC"], HERE / "Jdbc.java"], urls)
        print(f"{printed.count('parameter')} parameters in Java")

    def test_node_postgres(self):
        printed = self.assert_same_output(["node", HERE / "node.js"], self.urls, TZ="Europe/Berlin")
        print(f"{printed.count('parameter')} parameters in Node")

    def test_copy_has_the_same_bytes(self):
        query = "(select id, item, qty, price, paid, ts, amount, E'a\\tb,\"' as odd from t order by id)"
        for options in ["", "csv header", "(format csv, delimiter ';', null 'none', force_quote *)"]:
            self.assertTrue(self.assert_same_output(["psql", "-Xc", f"\\copy {query} to stdout {options}"], self.urls))

    def test_data_frames(self):
        columns = ["id", "item", "qty", "price", "ts", "loc", "amount"]
        engines = [sqlalchemy.create_engine(url.replace("postgresql", "postgresql+psycopg", 1)) for url in self.urls]
        pandas.testing.assert_frame_equal(*(pandas.read_sql_table("t", engine, columns=columns) for engine in engines))
        self.assertEqual(sorted(sqlalchemy.inspect(engines[0]).get_table_names()), sorted(TABLES))
        with engines[0].connect().execution_options(stream_results=True, max_row_buffer=7) as connection:
            self.assertEqual(len(list(connection.execute(sqlalchemy.text("select id from t")))), 200)
        for engine in engines:
            engine.dispose()
        ours, theirs = (polars.read_database_uri(f"select {', '.join(columns)} from t", url) for url in self.urls)
        self.assertEqual((ours.schema, ours.rows()), (theirs.schema, theirs.rows()))
