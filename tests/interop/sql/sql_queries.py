"""`dlog sql` on the command line."""

import io
import os
import pty
import re
import select
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pyarrow.parquet
from nodes import until
from querying import ENDLESS, Case, has_statement, lines


class Queries(Case):
    def test_each_format(self):
        first = {"userId": 1, "x": 1.5, "ok": True, "at": "2013-01-01T05:15:00-05:00", "s": '=a,"b"', "o": {"k": [7]}}
        self.topic("formats", lines(first, '{"userId":-2,"x":NaN,"s":""}'))
        query = "select userId, x, ok, at, s, json_get(o, '/k/0') k, X'ff00' b from formats"
        self.assertEqual(
            self.dlog("sql", query)[0],
            "userId  x    ok    at                    s       k     b\n"
            '1       1.5  true  2013-01-01T10:15:00Z  =a,"b"  7     \\xff00\n'
            "-2      NaN  NULL  NULL                          NULL  \\xff00\n",
        )
        self.assertEqual(
            self.dlog("sql -o csv --escape-formulas", query)[0],
            'userId,x,ok,at,s,k,b\n1,1.5,true,2013-01-01T10:15:00Z,"\'=a,""b""",\'7,\\xff00\n-2,NaN,,,"",,\\xff00\n',
        )
        texts = "select '=1+1' as \"@a\", '-5' b, '-1+2' c, -5 d"
        self.assertEqual(self.dlog("sql -o csv", texts)[0], "'@a,b,c,d\n'=1+1,-5,'-1+2,-5\n")
        self.assertEqual(self.dlog("sql -o csv --raw", texts)[0], "@a,b,c,d\n=1+1,-5,-1+2,-5\n")
        self.assertEqual(self.rows(query)[1], (-2, None, None, None, "", None, {"base64": "/wA="}))
        file = io.BytesIO(self.dlog("sql -o parquet", query)[0].encode(errors="surrogateescape"))
        self.assertEqual(pyarrow.parquet.ParquetFile(file).read()["userId"].to_pylist(), [1, -2])
        self.dlog("sql -o parquet 'select 1; select 2'", code=2)
        self.assertEqual(self.rows("select a.x, b.x from formats a join formats b using (ok)"), [(1.5, 1.5)])
        types = "bigint double boolean timestamptz text text integer bigint timestamptz text"
        self.assertEqual([row[1] for row in self.rows("describe formats")], types.split())

    def test_a_misfit_names_its_record_and_the_way_to_read_it(self):
        self.topic("misfit", lines({"n": 1, "old": "x"}, {"n": "many"}, *[{"n": 2, "m": 1}] * 10_000))
        said = self.failure("select sum(n) from misfit")
        self.assertIn('the field n is "many" at offset 1 in partition 0 of misfit', said)
        self.assertEqual(self.rows(f"select max(n) from {re.search('topic[(].*', said)[0]}"), [("many",)])
        self.assertEqual(self.rows("select sum(m) from misfit"), [(10_000,)])
        self.assertEqual(self.rows("select sum(n) from misfit where _offset > 1"), [(20_000,)])
        self.assertIn("topic('misfit', 'old text')", self.failure("select old from misfit"))
        self.assertIn("did you mean misfit", self.failure("select * from misfat"))

    def test_text_and_empty_topics(self):
        self.topic("web.log-1")
        self.assertEqual(self.dlog("sql -o csv", 'from "web.log-1" select *')[0].split(",")[-2:], ["_key", "_value\n"])
        self.dlog("produce web.log-1 -k key -H a=b", stdin=lines({"n": 1}, "GET /"))
        printed, said = self.dlog("sql -o csv", 'select n, _value from public."web.log-1" where _offset = 1')
        self.assertEqual(printed, "n,_value\n,GET /\n")
        self.assertIn("warning: 1 record of web.log-1 has a value that is no JSON object", said)
        raw = """select _key, json_get(_value, '/n'), json_get(_headers, '/0/value') from raw."web.log-1" """
        self.assertEqual(self.rows(raw), [("key", "1", "b"), ("key", None, "b")])
        self.assertIn(("web.log-1",), self.rows("show tables"))

    def test_conditions_skip_records_unread(self):
        self.topic("narrow", lines({"n": "bad"}), "--partitions 2", "-p 0")
        events = [{"n": n, "t": f"2013-01-0{day}T00:00:00Z"} for day, n in [(1, "bad"), (3, 1), (2, 2), (4, 4)]]
        self.dlog("produce narrow -p 1 --timestamp-json /t", stdin=lines(*events))
        for condition, total in [
            ("_timestamp >= '2013-01-03'", 5),
            ("_timestamp between '2013-01-01T23:59:59.9999Z' and now()", 7),
            ("_timestamp > now() - interval '1 hour'", None),
            ("_offset in (1, 3)", 5),
            ("_offset < 0", None),
        ]:
            query = f"select sum(n) from topic('narrow', 'n bigint') where _partition = 1 and {condition}"
            self.assertEqual(self.rows(query), [(total,)], condition)

    def test_only_committed_records_that_still_exist(self):
        self.topic("state", b"a=1\nb=2\na=3\n", "--partitions 1 --config cleanup.policy=compact", "--key-separator =")
        self.dlog("topic compact state --wait")
        writer = self.start("produce state --transactional-id open", stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
        with writer.stdin:
            os.write(writer.stdin.fileno(), b"aborted\n")
            until(lambda: "aborted" in self.dlog("consume state --isolation uncommitted")[0], "it is written")
            printed, said = self.dlog("sql -o csv 'select _value from state'")
            self.assertEqual(printed.split(), ["_value", "2", "3"])
            self.assertEqual(said, "")
            self.dlog("transaction abort open --yes")
        self.dlog("produce state --transaction", stdin=b"4\n")
        self.assertEqual(self.rows("select count(*), max(_value) from state"), [(3, "4")])

    def test_a_statement_reads_past_an_open_transaction_and_tears_none(self):
        self.dlog("topic create books --partitions 4")
        writer = self.start(
            "produce books -p 0 --transactional-id slow", stdin=subprocess.PIPE, stderr=subprocess.DEVNULL
        )
        transfer = lines(*({"k": n, "n": n} for n in range(-20, 21)))
        with writer.stdin, ThreadPoolExecutor(2) as pool:
            os.write(writer.stdin.fileno(), lines({"n": 1000}))
            until(lambda: self.dlog("consume books --isolation uncommitted")[0], "it is written")
            self.dlog("produce books --transaction --key-json /k", stdin=transfer)
            recent = "select count(*), sum(n) from books where _timestamp > now() - interval '1 hour'"
            self.assertEqual(self.rows(recent), [(41, 0)])
            self.assertIn("an open transaction holds back", self.dlog("sql export books books-so-far")[1])
            books = [
                pool.submit(self.dlog, "produce books --transaction --key-json /k", stdin=transfer) for _ in range(60)
            ]
            credits = "select sum(n) from topic('books', 'n bigint') where n > 0"
            apart = f"select (select sum(n) from books where n < 0) + ({credits})"
            with self.serve().postgres() as postgres:
                while not books[-1].done():
                    self.assertEqual(postgres.execute(apart).fetchall(), [(0,)])
            for booked in books:
                booked.result()
            self.dlog("transaction abort slow --yes")
        self.assertEqual(self.rows("select count(*), sum(n) from books"), [(61 * 41, 0)])

    def test_what_writes_or_names_a_file_is_refused(self):
        (self.folder / "secret.csv").write_text("a\n1\n")
        for statement in [
            "copy (select 1) to 'out.csv'",
            "explain analyze copy (select 1) to 'out.csv'",
            "copy t from stdin",
            "create external table t stored as csv location 'secret.csv'",
            "create view v as select 1",
            "insert into t values (1)",
            "explain analyze select 1 a into t",
            "set datafusion.runtime.temp_directory = '.'",
        ]:
            self.assertIn("read-only", self.failure(statement), statement)
        self.failure("select * from 'secret.csv'")
        self.assertFalse((self.folder / "out.csv").exists())

    def test_a_script_runs_until_a_statement_fails(self):
        script = "\ufeffselect ';' a; -- note\r\nselect 2 b;\r\nselec 3; select 4".encode()
        self.assertEqual(self.dlog("sql -o csv", stdin=script, code=1)[0], "a\n;\nb\n2\n")
        self.assertIn("levels", self.failure("select 1" + "+1" * 100_000))

    def test_too_much_spills_or_fails(self):
        flags, wide = "--memory 16MiB --temp-dir spill", "(select value, repeat(value::text, 99) v from range(60000))"
        plan = self.rows(f"explain analyze select v from {wide} order by -value % 1000", flags)
        self.assertRegex(str(plan), "spill_count=[1-9]")
        self.assertIn("--memory", self.failure(f"select array_agg(v) from {wide}", flags))
        self.assertEqual(os.listdir(self.folder / "spill"), [])

    def test_ctrl_c_ends_an_endless_join(self):
        process = self.start("sql", ENDLESS[0])
        until(lambda: has_statement(process), "it runs")
        process.send_signal(signal.SIGINT)
        self.assertEqual(process.wait(60), 130)

    def test_the_prompt_survives_errors_and_ctrl_c(self):
        terminal, other = pty.openpty()
        self.addCleanup(os.close, terminal)
        process = self.start("sql", stdin=other, stdout=other, stderr=other)
        os.close(other)

        def answer(typed, pattern):
            os.write(terminal, typed.encode())
            seen = ""
            while not re.search(pattern, seen, re.DOTALL):
                self.assertTrue(select.select([terminal], [], [], 60)[0], seen)
                seen += os.read(terminal, 4096).decode()

        answer("", "dlog> ")
        answer("selec;\r", "error.*dlog> ")
        until(lambda: not has_statement(process), "it has ended")
        answer(f"{ENDLESS[0]};\r", "\n")
        until(lambda: has_statement(process), "it runs")
        process.send_signal(signal.SIGINT)
        answer("", "cancelled.*dlog> ")
        answer("select 111 *\r", "-> ")
        answer("111;\r", "12321.*dlog> ")
        answer("\x1b[A\r", "12321.*dlog> ")
        os.write(terminal, b"\\q\r")
        self.assertEqual(process.wait(60), 0)

    def test_an_encrypted_topic_needs_its_key(self):
        public = self.dlog("key new reader.key")[0].strip()
        self.topic("sealed", lines({"n": 1}, {"n": 2}), produce=f"--encrypt-to {public}")
        self.assertEqual(self.rows("select sum(n) from sealed", "--any-producer --decrypt-with reader.key"), [(3,)])
        self.assertEqual(
            self.rows("select n from sealed where _offset = 1", "--any-producer --decrypt-with reader.key"), [(2,)]
        )
        self.assertIn("--decrypt-with", self.failure("select sum(n) from sealed"))
