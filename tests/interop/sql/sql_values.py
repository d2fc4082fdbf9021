"""Values reach SQL as they were written, or the statement says that they don't."""

import base64
import json
import re

from querying import Case, lines


def envelopes(*pairs):
    """Records with any bytes as key and value, for `produce --format json`."""

    def field(part):
        return None if part is None else {"base64": base64.b64encode(part).decode()}

    return lines(*({"key": field(key), "value": field(value)} for key, value in pairs))


class Values(Case):
    def warned(self, query):
        """The rows, and what was said beside them."""
        printed, said = self.dlog("sql -o json", query)
        return [tuple(json.loads(line).values()) for line in printed.splitlines()], said

    def advised(self, said):
        return re.search("select from (.*)", said)[1]

    def test_numbers_in_a_column_of_text_are_never_ordered_in_silence(self):
        self.topic("refunds", lines(*({"n": n} for n in [9, 80, 1200] + [None] * 10_001)))
        self.assertEqual(self.warned("select max(n) from refunds"), ([(1200,)], ""))
        self.topic("rare", lines(*({"n": n} for n in [None] * 2_000 + [9, 80, 1200] + [None] * 10_001)))
        self.topic("quoted", lines(*({"n": n} for n in [9, 80, 1200, "35"])))
        for place, said in [
            ("2000 in partition 0 of rare", self.failure("select max(n) from rare")),
            ("0 in partition 0 of quoted", self.warned("select max(n) from quoted")[1]),
        ]:
            self.assertIn(f"the field n is 9 at offset {place}", said)
            self.assertEqual(self.warned(f"select max(n) from {self.advised(said)}"), ([(1200,)], ""))
        self.assertIn("::numeric", self.warned("select max(json_get(_value, '/n')) from raw.quoted")[1])
        self.assertEqual(self.warned("select max(json_get(_value, '/n')::bigint) from raw.quoted"), ([(1200,)], ""))

    def test_declared_types_take_what_converts_exactly(self):
        self.topic("spelled", lines('{"n":"35","x":"19.99"}', '{"n":1.0,"x":3.14}', '{"n":2e2,"x":1.005}'))
        self.assertEqual(self.rows("select sum(n), max(x) from topic('spelled', 'n bigint, x double')"), [(236, 19.99)])
        exact = "select sum(x)::text from topic('spelled', 'x decimal(5,{})')"
        self.assertEqual(self.rows(exact.format(3)), [("24.135",)])
        self.assertIn("x decimal(38,3)", self.failure(exact.format(2)))
        self.assertEqual(self.rows("select count(*) from raw.spelled where json_get(_value, '/x') > 5"), [(1,)])

    def test_ids_and_keys_stay_apart(self):
        ids = [2**64 - 1, 2**64 - 2, 2**64 - 3, 2**53, 2**53 + 1]
        self.topic("ids", lines(*({"id": n} for n in ids)))
        self.assertEqual(self.rows("select id from ids"), [(n,) for n in ids])
        self.assertEqual(self.rows(f"select count(*) from ids where id = {ids[0]}"), [(1,)])
        _, said = self.warned("select count(distinct id) from topic('ids', 'id double')")
        self.assertEqual(self.rows(f"select count(distinct id) from {self.advised(said)}"), [(5,)])
        self.topic("longs", envelopes(*((n.to_bytes(8, "big"), b"{}") for n in range(1000))), produce="--format json")
        self.assertEqual(
            self.rows("select count(distinct _key), max(_key) from longs"), [(1000, "\\x00000000000003e7")]
        )

    def test_each_usual_spelling_is_a_time(self):
        forms = [
            "2025-03-01 {:02}:30:00",
            "2025-03-01T{:02}:30:00",
            "2025-03-01 {:02}:30:00+00",
            "2025-03-01T{:02}:30Z",
        ]
        rows = [{f"t{place}": form.format(hour) for place, form in enumerate(forms)} for hour in range(20)]
        self.topic(
            "hours", lines(*(row | {"t4": f"2025-03-01T{hour + 2:02}:30:00.000+0200"} for hour, row in enumerate(rows)))
        )
        for place in range(5):
            for table in ["hours", f"topic('hours', 't{place} timestamptz')"]:
                query = f"select min(_offset), count(*) from {table} where t{place} "
                self.assertEqual(
                    self.rows(query + "between '2025-03-01T06:00:00Z' and '2025-03-01T12:00:00Z'"), [(6, 6)]
                )
        self.assertEqual(
            self.rows("select count(*) from hours where t1 like '2025-03%' and left(t0, 4) = '2025'"), [(20,)]
        )
        self.topic("odd", lines({"t": "2025-03-01 06:30:00"}, {"t": "n/a"}))
        self.assertIn("'t timestamp'", self.warned("select max(t) from odd")[1])
        self.assertIn(
            "::timestamptz", self.warned("select 1 from topic('odd', 't text') where t > '2025-03-01T00:00Z'")[1]
        )
        script = "set time zone 'Asia/Tokyo'; select max(t3) from hours"
        self.assertEqual(self.rows(script), [("2025-03-02T04:30:00+09:00",)])

    def test_the_sample_has_the_newest_records_and_a_star_tells_what_it_lacks(self):
        wide = {"pad": "x" * 4000}
        self.topic("wide", lines({"old": 1}, *[wide] * 4500, *[wide | {"new": 1}] * 500))
        self.assertEqual(self.warned("select sum(new) from wide"), ([(500,)], ""))
        self.assertIn("the field old is 1 at offset 0", self.warned("select * from wide limit 1")[1])

    def test_json_behind_the_five_bytes_of_a_registry(self):
        self.topic("framed", envelopes((None, b'\0\0\0\0\xc8{"item":"tea"}')), produce="--format json")
        self.assertEqual(self.warned("select item from framed"), ([("tea",)], ""))
        self.assertEqual(
            self.rows("select json_get(_value, '/item'), _value->>'item' from raw.framed"), [("tea", "tea")]
        )
        self.assertEqual(self.dlog("consume framed --where /item=tea --format %o")[0].strip(), "0")
        self.topic("avro", envelopes((None, b"\0\0\0\0\x07\x06tea")), produce="--format json")
        self.assertIn("Avro or Protobuf with the id 7", self.failure("select item from avro"))
        self.assertIn("Avro or Protobuf", self.warned("select json_get(_value, '/item') from raw.avro")[1])

    def test_latest_has_the_current_entries_before_and_after_compaction(self):
        puts = [(b"tea", b'{"n":5}'), (b"tea", b'{"n":3}'), (b"rice", b'{"n":"many"}'), (b"rice", None)]
        self.topic("stock", envelopes(*puts), "--partitions 2 --config cleanup.policy=compact", "--format json")
        for records in [4, 2]:
            self.assertEqual(self.warned("select _key, n from latest('stock', 'n bigint')"), ([("tea", 3)], ""))
            self.assertEqual(self.rows("select count(*) from latest.stock where _offset = 0"), [(0,)])
            for table in ["stock", "topic('stock', 'n bigint')"]:
                self.assertEqual(self.warned(f"select count(*) from {table}"), ([(1,)], ""))
            for table in ["history.stock", "raw.stock", "history('stock', 'n text')"]:
                self.assertEqual(self.rows(f"select count(*) from {table}"), [(records,)])
            self.dlog("topic compact stock --wait")

    def test_latest_divides_keys_that_exceed_its_memory(self):
        count = 30_000
        self.topic(
            "many", lines(*({"k": n % count, "n": n} for n in range(count + 1000))), "--partitions 3", "--key-json /k"
        )
        wanted = [(count, sum(range(1000, count + 1000)))]
        self.assertEqual(self.rows("select count(*), sum(n) from latest.many", "--memory 1MiB"), wanted)

    def test_half_a_surrogate_pair_spoils_only_itself(self):
        self.topic("cut", lines({"m": 'a\n"\\é\U0001f600\ud83d'}))
        self.assertEqual(self.rows("select m from cut"), [('a\n"\\é\U0001f600\ufffd',)])

    def test_text_stays_text_in_a_spreadsheet(self):
        printed = self.dlog("sql -o csv --escape-formulas", "select '00123' a, '1E5' b, 'Sept2' c, '3 apples' d, 5 e")[
            0
        ]
        self.assertEqual(printed.split("\n")[1], "'00123,'1E5,'Sept2,3 apples,5")

    def test_a_name_that_needs_quotes_is_pointed_out(self):
        self.topic("order-events", lines({"@timestamp": 1, "log.level": "x", "geo": {"lat": 1}, "user": "u"}))
        for query, advice in [
            ("select * from order-events", '"order-events"'),
            ('select log.level from "order-events"', '"log.level"'),
            ('select @timestamp from "order-events"', '"@timestamp"'),
            ('select geo.lat from "order-events"', "geo->>'lat'"),
        ]:
            self.assertIn(advice, self.failure(query).split("next:")[1])
        self.assertEqual(self.rows('select user from "order-events"'), [("u",)])

    def test_statements_may_be_as_deep_as_the_manual_says(self):
        self.assertEqual(self.rows("select " + "(" * 900 + "1" + ")" * 900), [(1,)])
        self.assertEqual(self.rows("select n from (" * 40 + "select 1 n" + ")" * 40), [(1,)])
        self.assertIn("levels", self.failure("select " + "(" * 5000 + "1" + ")" * 5000))
        self.assertIn("levels", self.failure("select " + "(" * 60 + "true" + " between true and true)" * 60))

    def test_a_with_clause_counts_wherever_it_is_named(self):
        def chain(count, body):
            clauses = [f"c{n + 1} as ({body.format(f'c{n}')})" for n in range(count)]
            return f"with c0 as (select 1 n), {', '.join(clauses)} select count(*) from c{count}"

        twice = "select n from {0} union all select n from {0}"
        self.assertEqual(self.rows(chain(5, twice)), [(32,)])
        self.assertEqual(self.rows(chain(80, "select n from {0}")), [(1,)])
        self.assertIn("4000 tables and subqueries", self.failure(chain(16, twice)))

    def test_answers_are_those_of_postgresql(self):
        self.topic("copies", lines(*({"n": n} for n in [1, 1, 1, 2, 3])))
        for query, rows in [
            ("select n from copies except all select distinct n from copies", [(1,), (1,)]),
            ("select count(*) from (select n from copies intersect all select 1)", [(1,)]),
            ("with t as (select n from copies order by n desc) select n from t limit 1", [(3,)]),
            ("select 3^2, (19.99*100)::bigint, sum(n)/count(*) from copies", [(9, 1999, 1.6)]),
            (
                "select to_char(timestamp '2025-03-01', 'YYYY-MM'), 12345678901234567.89::text",
                [("2025-03", "12345678901234567.89")],
            ),
            ("select extract(minute from timestamp '2025-03-01 02:05' - date '2025-03-01')", [(5,)]),
            ("select * from (select 9 n) a right join (select max(n) n from copies) b using (n)", [(3,)]),
            ("select -n as n from copies order by n + 0 desc limit 1", [(-3,)]),
            ("select n from copies where n <> 1 and 2.0 / (n - 1) > 1", [(2,)]),
            ('select json_array_length(\'[1,2]\'), header(\'[{"key":"a","value":"b"}]\', \'a\')', [(2, "b")]),
        ]:
            self.assertEqual(self.rows(query), rows, query)
        self.assertIn("random()", self.failure("select count(*) from copies tablesample bernoulli (0)"))
        named = self.dlog("sql -o json", "select count(*), sum(n), max(n) + 1 from copies")[0]
        self.assertEqual(named, '{"count(*)":5,"sum(copies.n)":8,"max(copies.n) + Int64(1)":4}\n')
