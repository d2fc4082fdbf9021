"""`dlog sql serve` with psql, psycopg, pyarrow, Polars and ADBC."""

import base64
import datetime
import json
import shutil
import socket
import subprocess
import tempfile
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path

import adbc_driver_flightsql.dbapi as adbc
import polars
import psycopg
import pyarrow
from nodes import until
from pyarrow import flight
from querying import ENDLESS, Case, has_statement, lines, wait_until_busy

TIME = datetime.datetime(2013, 1, 1, 10, 15, 0, 250, datetime.UTC)
LOGS = [{"level": "info", "ms": 5, "at": TIME.isoformat()}, {"level": "error", "ms": 70}]


def state(connection, query, *parameters):
    """The SQLSTATE with which a query fails."""
    try:
        return connection.execute(query, parameters or None).fetchall()
    except psycopg.Error as error:
        return error.sqlstate


def openssl(*arguments, stdin=b""):
    return subprocess.run(["openssl", *arguments], input=stdin, capture_output=True, check=True).stdout


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Open(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.topic("logs", lines(*LOGS))
        cls.topic("mixed", lines({"n": 1}, "text"))
        # With one slot, a statement that isn't really stopped would hold up the next.
        cls.server = cls.serve("--queries", "1", "--query-timeout", "60s")

    def setUp(self):
        self.postgres, self.flight = self.server.postgres(), self.server.flight()
        self.addCleanup(self.postgres.close)
        self.addCleanup(self.flight.close)

    @unittest.skipUnless(shutil.which("psql"), "psql is not installed")
    def test_psql(self):
        command = ["psql", "-XAt", f"host=127.0.0.1 port={self.server.pg_port}"]
        script = "\\dt l*\nselect sum(ms) from logs\\; select 2;\nselect count(n) from mixed;\n\\df\n"
        ran = subprocess.run(command, input=script, capture_output=True, text=True, timeout=120)
        self.assertEqual(ran.stdout, "public|logs|table|dlog\n75\n2\n1\n")
        self.assertRegex(ran.stderr, "WARNING: +1 record of mixed.*\n.*dlog has no pg_catalog")
        script = "\\d logs\n\\d+ raw.logs\n\\dn\n\\l\n\\set FETCH_COUNT 1\nselect ms from logs;\n"
        ran = subprocess.run(command, input=script, capture_output=True, text=True, timeout=120)
        self.assertEqual(ran.stderr, "")
        self.assertRegex(ran.stdout, "(?s)^level.text.*ms.bigint.*_value.bytea.*latest.dlog.*dlog.dlog.UTF8.*5\n70\n$")

    def test_values_come_back_as_they_were_sent(self):
        values = [True, -7, 2**40, 1.5, float("-inf"), "größe'", b"\0\xff", None, TIME, TIME.date(), TIME.time()]
        values += [TIME.replace(tzinfo=None), datetime.timedelta(days=2, seconds=3, microseconds=4)]
        key, decimals = uuid.uuid4(), ["0.00000", "-12345.67800", "0.00005"]
        for form, binary in [("%t", False), ("%b", True)]:
            query = "select " + ", ".join([form] * (len(values) + 2) + [f"'{d}'::decimal(12, 5)" for d in decimals])
            got = self.postgres.execute(query, [*values, Decimal("-0.025"), key], binary=binary).fetchone()
            self.assertEqual(got, (*values, Decimal("-0.025"), str(key), *map(Decimal, decimals)))

    def test_a_prepared_statement_sees_new_records(self):
        self.topic("growing", lines({"n": 9, "at": TIME.isoformat()}))
        query = "select count(*) from growing where n > %s and at >= %s and _key is distinct from %s limit %s"
        for count in [1, 2]:
            got = self.postgres.execute(query, ["8", "2013-01-01", "k", 1], prepare=True).fetchall()
            self.assertEqual(got, [(count,)])
            self.dlog("produce growing", stdin=lines({"n": 10, "at": TIME.isoformat()}))
        self.postgres.rollback()

    def test_each_failure_has_its_code(self):
        for query, code, error in [
            ("select * from missing", "42P01", pyarrow.ArrowKeyError),
            ("select missing from logs", "42703", pyarrow.ArrowInvalid),
            ("selec 1", "42601", pyarrow.ArrowInvalid),
            ("delete from logs", "25006", pyarrow.ArrowInvalid),
            ("select * from topic('logs', 'level bigint')", "22P02", pyarrow.ArrowInvalid),
            ("select * from pg_catalog.pg_proc", "0A000", pyarrow.ArrowNotImplementedError),
        ]:
            self.assertEqual([state(self.postgres, query), state(self.postgres, f"{query} limit %s", 1)], [code] * 2)
            with self.assertRaises(error):
                self.flight.do_get(flight.Ticket(query)).read_all()

    def test_the_shapes_of_grafana_and_drivers(self):
        def ask(query):
            return state(self.postgres, query)

        self.assertEqual(ask("SELECT pg_advisory_unlock_all(); CLOSE ALL; UNLISTEN *; RESET ALL"), [("",)])
        self.assertIsNone(psycopg.types.TypeInfo.fetch(self.postgres, "hstore"))
        self.assertIsNone(self.postgres.execute("-- ping").description)
        self.assertEqual(ask("SELECT current_setting('server_version_num')::int/100 as version"), [(1500,)])
        self.assertEqual(ask("SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'"), [])
        self.assertIn(("logs",), ask('select quote_ident(table_name) as "table" from information_schema.tables'))
        columns = 'select column_name as "column" from information_schema.columns where quote_ident(table_name) = '
        self.assertEqual(ask(columns + "'logs'")[1:3], [("ms", "bigint"), ("at", "timestamp with time zone")])
        series = 'SELECT floor(extract(epoch from at)/60)*60 AS "time", avg(ms) FROM logs WHERE at BETWEEN '
        self.assertEqual(
            ask(series + "'2013-01-01T00:00:00Z' AND '2014-01-01T00:00:00Z' GROUP BY 1"), [(1357035300, 5)]
        )

    def test_an_endless_join_stops_at_a_cancel_request_or_when_its_client_leaves(self):
        def runs():
            return has_statement(self.server.process)

        for query in ENDLESS:
            until(lambda: not runs(), "the server is idle")
            with ThreadPoolExecutor() as pool:
                running = pool.submit(state, self.postgres, query)
                wait_until_busy(self.server.process)
                self.postgres.cancel()
                self.assertEqual(running.result(), "57014")
            self.assertEqual(state(self.postgres, "select 1"), [(1,)])
        self.flight.do_get(flight.Ticket(ENDLESS[0])).cancel()
        until(lambda: not runs(), "Flight's statement stops", 30)
        self.postgres.pgconn.send_query(ENDLESS[0].encode())
        until(runs, "it runs")
        self.postgres.close()
        until(lambda: not runs(), "PostgreSQL's statement stops", 30)

    def test_the_timeout_also_ends_a_statement_whose_client_takes_no_rows(self):
        server = self.serve("--query-timeout", "1s")
        with server.postgres() as stalled, server.postgres() as postgres, server.flight() as arrow:
            stalled.pgconn.send_query(b"select * from range(10000000000)")
            self.assertEqual(state(postgres, ENDLESS[0]), "57014")
            with self.assertRaises(flight.FlightTimedOutError):
                arrow.do_get(flight.Ticket(ENDLESS[0])).read_all()
            until(lambda: not has_statement(server.process), "all statements stop")
            stalled.close()

    def test_a_ticket_is_a_query(self):
        table = self.flight.do_get(flight.Ticket(b"SELECT * FROM logs")).read_all()
        self.assertEqual((table["level"].type, table["at"][0].as_py()), (pyarrow.string(), TIME))
        self.assertEqual(polars.from_arrow(table)["ms"].sum(), 75)
        self.assertEqual(self.flight.do_get(flight.Ticket("select ms from logs limit 0")).read_all().shape, (0, 1))
        self.assertIn([b"logs"], [info.descriptor.path for info in self.flight.list_flights()])

    def test_an_announced_schema_holds(self):
        self.topic("changing", lines({"a": 1}))
        info = self.flight.get_flight_info(flight.FlightDescriptor.for_path("changing"))
        self.dlog("produce changing", stdin=lines({"b": 2}))
        table = self.flight.do_get(info.endpoints[0].ticket).read_all()
        self.assertEqual((table.schema, table["a"].to_pylist()), (info.schema, [1, None]))

    def test_flight_sql(self):
        with adbc.connect(f"grpc://127.0.0.1:{self.server.flight_port}", autocommit=True) as connection:
            self.assertEqual(polars.read_database("select ms from logs", connection)["ms"].to_list(), [5, 70])
            self.assertEqual(connection.adbc_get_info()["vendor_name"], "dlog")
            self.assertEqual(connection.adbc_get_table_types(), ["TABLE"])
            self.assertEqual(connection.adbc_get_table_schema("logs").names[:2], ["level", "ms"])
            self.assertIn("'level'", str(connection.adbc_get_objects().read_all().to_pylist()))

    def test_garbage_ends_only_its_connection(self):
        for port in [self.server.pg_port, self.server.flight_port]:
            with socket.create_connection(("127.0.0.1", port), timeout=60) as stranger:
                stranger.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        self.assertEqual(state(self.postgres, "select 1"), [(1,)])
        self.assertIn("--insecure", self.dlog("sql serve --pg-listen 0.0.0.0:0", code=2)[1])


class Closed(Case):
    is_closed = True

    @classmethod
    def setUpClass(cls):
        provider = Path(tempfile.mkdtemp())
        cls.addClassCleanup(shutil.rmtree, provider)
        cls.key = provider / "key.pem"
        openssl("genrsa", "-out", cls.key, "2048")
        modulus = bytes.fromhex(openssl("rsa", "-in", cls.key, "-noout", "-modulus").decode().split("=")[1])
        (provider / "keys").write_text(json.dumps({"keys": [{"kty": "RSA", "e": "AQAB", "n": encoded(modulus)}]}))
        cls.flags = f"--oidc-issuer https://id.example --oidc-audience dlog --oidc-jwks {provider}/keys".split()
        super().setUpClass()
        cls.dlog("cert server certs sql")
        cls.server, cls.ca = cls.serve("--certs", "certs/sql"), cls.folder / "certs/ca.crt"

    def user(self, name):
        """The token of a new user, who may read only the topic of that name."""
        self.topic(name, lines({"owner": name}))
        return self.nodes.user(name, f"--read {name}")["sasl.password"]

    def connect(self, user, token):
        return self.server.postgres(user=user, password=token, sslmode="verify-full", sslrootcert=self.ca)

    def test_each_connection_has_the_rights_of_its_user(self):
        tokens = {name: self.user(name) for name in ["shop", "bank"]}
        self.topic("inbox")
        self.dlog("user grant shop --write inbox")
        with self.connect("shop", tokens["shop"]) as shop, self.connect("bank", tokens["bank"]) as bank:
            self.assertEqual([state(each, "select owner from shop") for each in [shop, bank]], [[("shop",)], "42501"])
            self.assertEqual(state(bank, "show tables"), [("bank",)])
            for table in ["raw.bank", "topic('bank', '')", "inbox"]:
                self.assertEqual(state(shop, f"select count(*) from {table}"), "42501")
            listed = "select distinct table_name from information_schema.columns"
            self.assertEqual([state(shop, listed), state(shop, "select current_user")], [[("shop",)]] * 2)
            said = self.failure("describe bank", "--login shop.login")
            self.assertRegex(said, "permission_denied: shop may not read .* dlog user grant shop --read bank\n")
            self.dlog("sql export bank stolen --login shop.login", code=1)
            self.dlog("sql export shop own --login shop.login")
            with self.assertRaisesRegex(psycopg.OperationalError, "not one of this user"):
                self.connect("bank", tokens["shop"])
            self.dlog("token revoke", tokens["shop"].split("_")[1])
            self.assertEqual(state(shop, "select * from shop"), "28P01")
        for token in [tokens["shop"], "guess"]:
            self.assertRaises(psycopg.OperationalError, self.connect, "shop", token)
        with self.assertRaisesRegex(psycopg.OperationalError, "requires TLS"):
            self.server.postgres(user="bank", password=tokens["bank"], sslmode="disable")

    def test_flight_takes_a_token_or_a_handshake(self):
        token, address = self.user("lab"), f"grpc+tls://localhost:{self.server.flight_port}"
        with flight.FlightClient(address, tls_root_certs=self.ca.read_bytes()) as client:
            header = client.authenticate_basic_token("lab", token)
            self.assertEqual(header, (b"authorization", f"Bearer {token}".encode()))
            options = flight.FlightCallOptions(headers=[header])
            self.assertEqual(client.do_get(flight.Ticket("SELECT * FROM lab"), options).read_all().num_rows, 1)
            self.assertRaises(flight.FlightUnauthorizedError, client.do_get, flight.Ticket("describe x"), options)
            self.assertRaises(flight.FlightUnauthenticatedError, client.do_get, flight.Ticket("select 1"))
        roots = {"adbc.flight.sql.client_option.tls_root_certs": self.ca.read_text()}
        with adbc.connect(address, {"username": "lab", "password": token, **roots}, autocommit=True) as connection:
            self.assertEqual(polars.read_database("select owner from lab", connection).item(), "lab")

    def test_a_jwt_logs_in_as_its_user(self):
        self.user("app")
        claims = {"iss": "https://id.example", "aud": "dlog", "sub": "app", "exp": time.time() + 3600}
        text = ".".join(encoded(json.dumps(part).encode()) for part in [{"alg": "RS256"}, claims])
        jwt = f"{text}.{encoded(openssl('dgst', '-sha256', '-sign', self.key, stdin=text.encode()))}"
        with self.connect("app", jwt) as app:
            self.assertEqual(state(app, "select owner from app"), [("app",)])
        for user, secret in [("other", jwt), ("app", f"{text}.{encoded(bytes(256))}")]:
            self.assertRaises(psycopg.OperationalError, self.connect, user, secret)

    def test_a_password_logs_in_until_it_is_changed(self):
        self.user("desk")
        self.dlog("user password desk", stdin="größe: 1\n".encode())
        address = f"grpc+tls://localhost:{self.server.flight_port}"
        with flight.FlightClient(address, tls_root_certs=self.ca.read_bytes()) as client:
            options = flight.FlightCallOptions(headers=[client.authenticate_basic_token("desk", "größe: 1")])
            self.assertEqual(client.do_get(flight.Ticket("select * from desk"), options).read_all().num_rows, 1)
        with self.connect("desk", "größe: 1") as desk:
            self.assertEqual(state(desk, "select owner from desk"), [("desk",)])
            self.dlog("user password desk", stdin=b"other\n")
            self.assertEqual(state(desk, "select owner from desk"), "28P01")
        for user in ["desk", "nobody"]:
            self.assertRaisesRegex(
                psycopg.OperationalError, "wrong user name or password", self.connect, user, "größe: 1"
            )
        self.connect("desk", "other").close()

    def test_the_server_has_no_rights_of_its_own(self):
        self.topic("private", lines({"n": 1}))
        # The environment has the admin's login.
        with self.serve().postgres() as anonymous:
            self.assertEqual(state(anonymous, "select * from private"), "28P01")
        self.assertNotIn("dlog.internal", self.dlog("cert show certs/sql/tls.crt")[0])
        for line in ["server certs n1", "server certs other --host node.dlog.internal", "node certs sql"]:
            self.dlog(f"cert {line}", code=1)
