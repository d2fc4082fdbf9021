"""What a session of PostgreSQL's protocol has beyond queries: settings, cursors, COPY and the catalogue."""

import datetime
import json
from decimal import Decimal

import psycopg
from pyarrow import flight
from querying import ENDLESS, Case, lines


class Sessions(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.topic("t", lines(*({"id": 1541815603606036481 + n, "at": f"2025-03-29T{n:02}:00Z"} for n in range(24))))
        cls.server = cls.serve("--queries", "1")

    def connect(self, **options):
        connection = self.server.postgres(**options)
        self.addCleanup(connection.close)
        self.notices = []
        connection.add_notice_handler(lambda notice: self.notices.append(notice.message_primary))
        return connection

    def test_the_time_zone_decides_the_days(self):
        days = "select count(*) from t group by at::date order by min(at)"
        self.assertEqual(self.connect(options="-c TimeZone=Asia/Tokyo").execute(days).fetchall(), [(15,), (9,)])
        postgres = self.connect()
        for setting, end, counts in [
            ("set", "rollback", [24]),
            ("set local", "commit", [24]),
            ("set", "commit", [15, 9]),
        ]:
            postgres.execute(f"{setting} time zone 'Asia/Tokyo'")
            self.assertEqual(postgres.execute("select min(at) from t").fetchone()[0].hour, 9)
            getattr(postgres, end)()
            self.assertEqual([count for (count,) in postgres.execute(days)], counts)

    def test_other_settings_take_effect_or_say_that_they_do_not(self):
        postgres = self.connect(autocommit=True)
        postgres.execute("set search_path = raw; set application_name = 'x'")
        self.assertEqual(postgres.execute("select * from t").description[-1].name, "_headers")
        postgres.execute("set datestyle = german")
        self.assertEqual(self.notices, ["setting datestyle so has no effect here"])
        self.assertRaises(psycopg.DataError, postgres.execute, "set time zone 'Mars'")
        postgres.execute("set statement_timeout = '200ms'")
        self.assertRaisesRegex(psycopg.errors.QueryCanceled, "statement timeout", postgres.execute, ENDLESS[0])
        self.assertEqual(postgres.execute("reset all").connection.execute("show search_path").fetchone(), ("public",))

    def test_parameters_select_the_rows_that_they_name(self):
        postgres = self.connect()
        for condition, value, count in [
            ("id = %s", Decimal(1541815603606036481), 1),
            ("id = any(%s)", [1541815603606036481, 7], 1),
            ("at::date = %s", "2025-03-29T00:00:00.000+01:00", 24),
            ("at::date = %s", "2025-03-29 +00", 24),
            ("at::date = any(%s)", [datetime.date(2025, 3, 29)], 24),
            ("id = any(%s)", [], 0),
            ("_offset = any(%s)", [None, *range(20, 2000)], 4),
            ("_offset <> all(%s)", [None, *range(20, 2000)], 0),
        ]:
            cursor = postgres.execute(f"select count(*) from t where {condition}", [value])
            self.assertEqual((cursor.description[0].name, cursor.fetchone()), ("count", (count,)), condition)

    def test_parameters_keep_their_types_and_digits(self):
        postgres = self.connect()
        self.assertEqual(postgres.execute("select %t::text, %b::text", [Decimal("1.50")] * 2).fetchone(), ("1.50",) * 2)
        for place in b"coalesce(id, $1)", b"substr('abc', $1)", b"case when id > 0 then id else $1 end":
            postgres.pgconn.prepare(b"", b"select %s from t" % place)
            self.assertEqual(postgres.pgconn.describe_prepared(b"").param_type(0), psycopg.postgres.types["int8"].oid)
        most = "max(case when _offset > 0 then 9 else {} end)".format
        query = f"select {most('%s')} a, {most(repr('10'))} b, {most(repr('none'))} c from t"
        self.assertEqual(postgres.execute(query, ["10"]).fetchone(), (10, 10, "none"))
        self.assertRaisesRegex(psycopg.DataError, "infinity", postgres.execute, "select at < %s from t", ["infinity"])

    def test_a_savepoint_takes_settings_back_and_what_is_missing_has_its_code(self):
        postgres = self.connect(autocommit=True)
        postgres.execute("begin isolation level repeatable read; savepoint a; set time zone 'Asia/Tokyo'; savepoint b")
        self.assertIn("isolates nothing", self.notices[0])
        postgres.execute("set local time zone 'Europe/Berlin'")
        for statement, zone in ("rollback to b", "Asia/Tokyo"), ("rollback to savepoint a", "UTC"), ("commit", "UTC"):
            self.assertEqual(postgres.execute(statement).connection.execute("show timezone").fetchone(), (zone,))
        self.assertRaises(psycopg.errors.InvalidSavepointSpecification, postgres.execute, "begin; release a")
        self.assertRaises(psycopg.errors.InvalidCursorName, postgres.execute, "fetch 1 from none")
        self.assertEqual(postgres.pgconn.exec_prepared(b"none", []).error_field(ord("C")), b"26000")

    def test_arrays_and_zero_bytes(self):
        postgres = self.connect()
        for binary in [False, True]:
            got = postgres.execute(
                "select array['a b', null], array[1.5], 'a' || chr(0) || 'b'", binary=binary
            ).fetchone()
            self.assertEqual(got, (["a b", None], [1.5], "a\ufffdb"))
        self.assertIn("zero byte", self.notices[0])

    def test_copy_and_cursors(self):
        postgres = self.connect()
        for options, types in [("", None), ("(format binary)", ["int8"]), ('(format "binary")', ["int8"])]:
            with postgres.cursor().copy(f"copy (select _offset from t) to stdout {options}") as copy:
                if types:
                    copy.set_types(types)
                self.assertEqual([int(offset) for (offset,) in copy.rows()], list(range(24)))
        with postgres.cursor("named") as cursor:
            cursor.execute("select _offset from t where _offset >= %s", [20])
            self.assertEqual(
                [cursor.fetchone(), cursor.fetchmany(2), cursor.fetchall()], [(20,), [(21,), (22,)], [(23,)]]
            )
            self.assertRaises(psycopg.NotSupportedError, cursor.scroll, -1)
        self.assertRaises(psycopg.errors.ReadOnlySqlTransaction, postgres.execute, "copy t to '/tmp/t'")

    def test_idle_cursors_keep_nobody_waiting(self):
        cursors = [self.connect().cursor("idle") for _ in range(3)]
        for cursor in cursors:
            self.assertEqual(cursor.execute("select * from range(1000000)").fetchone(), (0,))
        self.assertEqual(self.connect(options="-c statement_timeout=60s").execute("select 1").fetchone(), (1,))
        for cursor in cursors:
            cursor.scroll(100_000)
            self.assertEqual(cursor.fetchone(), (100_001,))
            cursor.close()

    def test_the_catalogue(self):
        postgres = self.connect()
        columns = "select column_name, data_type from information_schema.columns where table_name = %s "
        got = postgres.execute(
            columns + "and table_schema = current_schema() order by ordinal_position", ["t"]
        ).fetchmany(2)
        self.assertEqual(got, [("id", "bigint"), ("at", "timestamp with time zone")])
        joined = "select count(*) from pg_class c join pg_attribute a on a.attrelid = c.oid where c.relname = 't'"
        self.assertEqual(postgres.execute(joined).fetchone(), (24,))
        self.assertEqual(
            postgres.execute("SELECT current_schema(),session_user,current_catalog").fetchone(),
            ("public", "dlog", "dlog"),
        )

    def test_a_warning_reaches_each_door(self):
        query = "select max(id) from topic('t', 'id double')"
        self.connect().execute(query)
        with self.server.flight() as arrow:
            chunks = list(arrow.do_get(flight.Ticket(query)))
            self.assertEqual(arrow.do_get(flight.Ticket(query)).read_all().num_rows, 1)
        self.assertEqual(json.loads(chunks[-1].app_metadata.to_pybytes())["warnings"], self.notices)
        self.assertEqual(self.dlog("sql", query)[1], f"warning: {self.notices[0]}\n")
        # A warning may quote a record, so the log only counts them.
        logged = self.server.log.read_text()
        self.assertIn("a statement has warnings", logged)
        self.assertNotIn(self.notices[0], logged)
