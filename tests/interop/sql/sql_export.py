"""`dlog sql export`, read back by DuckDB, pyarrow and Polars."""

import json
import random
import time

import duckdb
import polars
import pyarrow.parquet
from nodes import until
from querying import FLIGHTS, SAMPLE, Case, flights, lines


class Exporting(Case):
    def export(self, line):
        return json.loads(self.dlog(f"sql export {line} -o json")[0])

    def follow(self, line):
        with open(self.folder / "export.log", "ab") as log:
            return self.start(f"sql export {line} --follow", stdout=log, stderr=log)

    def files(self, folder):
        return sorted((self.folder / folder).glob("*.parquet"))

    def column(self, folder, name):
        return [value for file in self.files(folder) for value in polars.read_parquet(file)[name]]

    def export_under_kills(self, topic, dest, exporters, rounds):
        """Writes the flights bit by bit, and kills an exporter after each bit."""
        records, line = flights(FLIGHTS).splitlines(True), f"{topic} {dest} --interval 50ms"
        self.topic(topic, records.pop(), "--partitions 3")
        seed = random.randrange(2**32)
        print(f"the seed of the kills is {seed}")
        draw = random.Random(seed)

        def start():
            return self.follow(f"{line} --file-size {draw.randrange(50, 300)}KiB")

        running = [start() for _ in range(exporters)]
        for bit in range(rounds):
            self.dlog(f"produce {topic} --key-json /tailnum --timeout 60s", stdin=b"".join(records[bit::rounds]))
            time.sleep(draw.random() / 4)
            victim = running.pop(draw.randrange(exporters))
            self.assertIsNone(victim.poll(), (self.folder / "export.log").read_text())
            victim.kill()
            running.append(start())
        self.export(line)
        for exporter in running:
            exporter.kill()
            exporter.wait()

    def assert_each_once(self, topic, folder):
        ends = json.loads(self.dlog(f"offsets {topic} -o json")[0])
        wanted = [(end["partition"], offset) for end in ends for offset in range(end["high_watermark"])]
        columns, pattern = ["_partition", "_offset"], f"{self.folder / folder}/*.parquet"
        table = pyarrow.parquet.read_table(self.folder / folder, columns=columns)
        for found in [
            duckdb.sql(f"select _partition, _offset from '{pattern}'").fetchall(),
            polars.read_parquet(pattern, columns=columns).rows(),
            list(zip(*table.to_pydict().values(), strict=True)),
        ]:
            self.assertTrue(sorted(found) == wanted, f"{len(found)} rows for {len(wanted)} records")
        totals = "select count(tailnum), sum(dep_delay) from "
        self.assertEqual(duckdb.sql(f"{totals} '{pattern}'").fetchall(), self.rows(totals + topic))
        print(f"{len(wanted)} records, each once, in {len(self.files(folder))} files")


class Exports(Exporting):
    def test_killed_exporters_leave_each_offset_once(self):
        self.export_under_kills("flights", "lake", *((2, 6) if FLIGHTS == SAMPLE else (4, 100)))
        self.assert_each_once("flights", "lake")

    def test_a_later_run_adds_what_is_new_and_drops_no_value(self):
        self.topic("orders", lines("trimmed", {"n": 1}))
        self.dlog("topic trim orders --to 1 --yes")
        self.assertEqual(self.export("orders a/b")["partitions"], [{"partition": 0, "next_offset": 2}])
        odd = ['{"n":"many"}', '{"n":3,"new":1}', "text"]
        self.dlog("produce orders --transaction", stdin=lines(*odd))
        self.assertEqual([self.export("orders a/b")["records"] for _ in range(2)], [3, 0])
        self.assertEqual([file.name for file in self.files("a/b")], [f"00000-{at:020}.parquet" for at in [0, 2]])
        self.assertEqual(self.column("a/b", "n"), [1, None, 3, None])
        self.assertEqual(self.column("a/b", "_value"), [None, *map(str.encode, odd)])

    def test_files_may_end_at_markers_and_gaps(self):
        self.topic("gaps", create="--partitions 1 --config cleanup.policy=compact")
        for n in range(3):
            self.dlog("produce gaps --transaction --key-json /k", stdin=lines({"k": n, "n": n}, {"k": 9, "n": 9}))
        self.assertEqual(self.export("gaps whole --file-size 1")["files"], 6)
        self.dlog("topic compact gaps --wait")
        self.export("gaps compacted --file-size 1")
        self.assertEqual(self.column("compacted", "n"), [0, 1, 2, 9])
        self.assertEqual(self.export("gaps whole")["files"], 0)
        self.dlog("topic trim gaps --to latest --yes")
        self.assertEqual(self.export("gaps whole")["files"], 0, "a deleted marker is no gap")

    def test_each_refusal_has_its_exit_code(self):
        self.topic("gone", lines({"n": 0}))
        self.export("gone out")
        self.dlog("sql export gone out --columns 'n text'", code=11)
        self.dlog("sql export gone out --columns 'n colour'", code=2)
        self.dlog("sql export gone ftp://out", code=2)
        self.dlog("produce gone", stdin=lines({"n": 1}, {"n": 2}))
        self.dlog("topic trim gone --to 2 --yes")
        self.assertIn("offsets 1 to 1", self.dlog("sql export gone out --follow", code=1)[1])
        self.assertIn("warning: offsets 1 to 1", self.dlog("sql export gone out --on-gap earliest")[1])
        self.assertEqual(self.column("out", "n"), [0, 2])
        self.dlog("topic delete gone --yes")
        self.topic("gone")
        self.assertIn("another topic", self.dlog("sql export gone out", code=11)[1])
        (self.folder / "out/_export.json").unlink()
        self.dlog("sql export gone out", code=11)

    def test_a_partition_without_a_file_loses_nothing_in_silence(self):
        self.topic("late", lines({"n": 0}), "--partitions 2", "-p 0")
        self.export("late late")
        self.dlog("topic alter late --partitions 3 --yes")
        for partition in [1, 2]:
            self.dlog(f"produce late -p {partition}", stdin=lines(*[{"n": 1}] * 100))
            self.dlog(f"topic trim late -p {partition} --to {80 + 10 * partition} --yes")
        said = self.dlog("sql export late late", code=1)[1]
        self.assertTrue("offsets 0 to 89 of late/1" in said and "offsets 0 to 99 of late/2" in said, said)
        self.assertEqual(self.export("late late --on-gap earliest")["records"], 10)
        self.assertEqual(self.dlog("sql export late late")[1], "", "a gap is settled even if no record follows it")
        self.assertEqual(duckdb.sql(f"select count(*) from '{self.folder}/late/*.parquet'").fetchall(), [(11,)])

    def test_an_export_of_version_0_4_goes_on_with_its_columns(self):
        self.topic("old", lines({"at": "2025-03-01 06:30:00"}), "--partitions 2", "-p 0")
        self.export("old old --columns 'at text'")
        manifest = json.loads((self.folder / "old/_export.json").read_text())
        del manifest["starts"]
        (self.folder / "old/_export.json").write_text(json.dumps(manifest))
        self.dlog("produce old -p 1", stdin=lines({"at": "gone"}, {"at": "2025-03-02 06:30:00"}))
        self.dlog("topic trim old -p 1 --to 1 --yes")
        self.assertIn("perhaps before this export began", self.dlog("sql export old old")[1])
        self.assertEqual(self.column("old", "at"), ["2025-03-01 06:30:00", "2025-03-02 06:30:00"])

    def test_fields_that_drift_are_named_and_can_be_added(self):
        self.topic("drift", lines({"n": 10}))
        self.export("drift drift")
        self.dlog("produce drift", stdin=lines({"n": 30.0}, {"n": 10.5}, {"n": 1, "email": "a"}))
        said = self.dlog("sql export drift drift")[1]
        self.assertTrue("n is 10.5 at offset 2" in said and "'n bigint, email text' adds" in said, said)
        self.assertEqual(self.column("drift", "n"), [10, 30, None, 1])
        self.export("drift drift --columns 'n bigint, email text'")
        self.dlog("produce drift", stdin=lines({"n": 1, "email": "b"}, {"n": 1, "email": None}, {"n": 1}))
        self.export("drift drift --columns 'n bigint'")
        got = polars.read_parquet(self.files("drift")[-1], columns=["email", "_value"]).rows()
        self.assertEqual(got, [("b", None), (None, b'{"n": 1, "email": null}'), (None, None)])
        self.dlog("sql export drift drift --columns 'n bigint, other text'", code=11)

    def test_a_damaged_file_holds_up_only_its_partition(self):
        self.topic("two", lines({"n": 0}), "--partitions 2", "-p 0")
        self.export("two two")
        [file] = self.files("two")
        file.write_bytes(file.read_bytes()[:-1])
        self.dlog("produce two -p 1", stdin=lines({"n": 1}))
        self.assertIn(f"{file.name} is damaged", self.dlog("sql export two two", code=1)[1])
        file.unlink()
        self.assertEqual(self.export("two two")["records"], 1)
        self.assertEqual(self.column("two", "n"), [0, 1])

    def test_follow_writes_full_files_through_a_restart_and_finds_added_partitions(self):
        self.topic("live", lines({"n": 0}))
        exporter = self.follow("live live --file-size 16")
        until(lambda: self.column("live", "n") == [0], "what exists is exported at once")
        self.nodes.start_again(self.nodes.kill("n1"))
        self.dlog("produce live", stdin=lines({"n": 1}, {"n": 2}, {"n": 3}))
        self.dlog("topic alter live --partitions 2 --yes")
        self.dlog("produce live -p 1", stdin=lines({"n": 4}, {"n": 5}))
        until(lambda: self.column("live", "n") == [0, 1, 2, 4, 5], "the full files are written")
        exporter.terminate()
        self.assertEqual(exporter.wait(60), 0)
