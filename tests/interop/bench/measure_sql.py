"""Measures the README's query beside DuckDB, and acks beside an endless join. Kills exporters on SeaweedFS."""

import json
import os
import statistics
import subprocess
import sys
from pathlib import Path

import sql_export
from nodes import DLOG, free_ports, is_free, until
from pyarrow import fs
from querying import ENDLESS, FLIGHTS, Case, flights

QUERY = "select origin, avg(dep_delay) from {} group by 1"
ROUNDS = 7
# Prints the seconds of the query alone, without the start of Python.
DUCKDB = (
    "import duckdb, sys, time; duck = duckdb.connect(); duck.sql('set enable_progress_bar = false'); "
    "start = time.monotonic(); duck.sql(sys.argv[1]).fetchall(); print(time.monotonic() - start)"
)
# Runs a command from a small process, whose memory its child's peak would include.
USAGE = (
    "import os, subprocess, sys, time; start = time.monotonic(); "
    "_, status, used = os.wait4(subprocess.Popen(sys.argv[1:]).pid, 0); assert status == 0; "
    "print(time.monotonic() - start, used.ru_maxrss / 1024)"
)


class Speed(Case):
    def measure(self, *command):
        printed = subprocess.check_output([sys.executable, "-c", USAGE, *command], env=self.environment)
        return printed.split()

    def test_beside_duckdb(self):
        for copies, partitions in [(1, 1), (10, 1), (10, 6)]:
            name = f"flights_{copies}_{partitions}"
            file = self.folder / f"{name}.jsonl"
            file.write_bytes(flights(FLIGHTS) * copies)
            self.topic(name, create=f"--partitions {partitions}")
            subprocess.run(["kcat", "-P", "-b", self.nodes.servers, "-t", name, "-l", file], check=True)
            os.sync()
            rounds = []
            for _ in range(ROUNDS):
                duck_seconds, _, duck_memory = self.measure(sys.executable, "-c", DUCKDB, QUERY.format(f"'{file}'"))
                rounds.append([*self.measure(DLOG, "sql", QUERY.format(name))[-2:], duck_seconds, duck_memory])
            seconds, memory, duck_seconds, duck_memory = (
                statistics.median(map(float, each)) for each in zip(*rounds, strict=True)
            )
            print(
                f"{copies} copies, {partitions} partitions: dlog {seconds:.2f} s, {memory:.0f} MiB; "
                f"DuckDB {duck_seconds:.2f} s, {duck_memory:.0f} MiB; ratio {seconds / duck_seconds:.2f}"
            )

    def test_acks_beside_an_endless_join(self):
        line = "bench latency --duration 5s --rate 200 -o json"
        print("alone:", json.loads(self.dlog(line)[0]))
        join = self.start("sql", ENDLESS[0])
        print("beside the join:", json.loads(self.dlog(line)[0]))
        self.assertIsNone(join.poll())
        join.kill()


class Bucket(sql_export.Exporting):
    def test_killed_exporters_leave_each_offset_once(self):
        weed = subprocess.check_output(Path(__file__).parents[3] / "scripts/fetch/seaweedfs.sh", text=True).strip()
        if not weed:
            self.skipTest("there is no SeaweedFS")
        self.environment |= {"AWS_ACCESS_KEY_ID": "testing", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "local"}
        names = [f"-{part}.port{kind}" for part in ["s3", "master", "volume", "filer"] for kind in ["", ".grpc"]]
        ports = dict(zip(names, free_ports(len(names)), strict=True))
        flags = "server -dir=. -filer -s3 -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -s3.port.iceberg=0"
        command = [weed, *flags.split(), "-s3.idleTimeout=0", "-volume.max=100", "-master.volumeSizeLimitMB=1024"]
        command += [f"{name}={port}" for name, port in ports.items()]
        server = subprocess.Popen(command, cwd=self.folder, env=self.environment, stderr=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        until(lambda: not is_free(ports["-s3.port"]), "the store listens")
        endpoint = f"http://127.0.0.1:{ports['-s3.port']}"
        os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
        keys = {"access_key": "testing", "secret_key": "secret", "region": "local", "request_timeout": 60}
        store = fs.S3FileSystem(endpoint_override=endpoint, allow_bucket_creation=True, **keys)
        store.create_dir("lake")
        with store.open_output_stream("lake/ready") as first:
            first.write(b"the first write to a bucket is slow")

        self.export_under_kills("flights", f"s3://lake/flights --endpoint {endpoint}", 4, 100)
        (self.folder / "copy").mkdir()
        fs.copy_files("lake/flights", str(self.folder / "copy"), source_filesystem=store)
        self.assert_each_once("flights", "copy")
