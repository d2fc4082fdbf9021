"""Debezium copies a table of PostgreSQL exactly once, while each node dies in turn. For `make integrations`."""

import itertools
import json
import os
import subprocess
import unittest
import urllib.request

import nodes
import real_postgres
from java_workers import JAVA

LIBRARIES = os.environ["DLOG_KAFKA_DEBEZIUM"]
WORKER = """
bootstrap.servers={servers}
group.id=workers
exactly.once.source.support=enabled
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
key.converter.schemas.enable=false
value.converter.schemas.enable=false
offset.storage.topic=connect-offsets
config.storage.topic=connect-configs
status.storage.topic=connect-status
listeners=http://127.0.0.1:{port}
plugin.discovery=service_load
"""
CONNECTOR = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "database.hostname": "127.0.0.1",
    "database.user": "postgres",
    "database.dbname": "postgres",
    "plugin.name": "pgoutput",
    "topic.prefix": "shop",
    "exactly.once.support": "required",
    "topic.creation.default.partitions": "3",
    "topic.creation.default.replication.factor": "-1",
}
TOPIC, ROWS = "shop.public.items", 200


class Debezium(unittest.TestCase):
    def sql(self, statement):
        url = f"postgresql://postgres@127.0.0.1:{self.port}"
        command = [real_postgres.program("psql"), "-qAtX", url, "-c", statement]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    def start_connector(self):
        [port], file = nodes.free_ports(1), self.cluster.folder / "worker.properties"
        file.write_text(WORKER.format(servers=self.cluster.servers, port=port))
        java = [*JAVA, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", LIBRARIES]
        worker = subprocess.Popen([*java, "org.apache.kafka.connect.cli.ConnectDistributed", file])
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        body = json.dumps(CONNECTOR | {"database.port": str(self.port)}).encode()
        url, headers = f"http://127.0.0.1:{port}/connectors/shop/config", {"Content-Type": "application/json"}

        def is_accepted():
            try:
                with urllib.request.urlopen(urllib.request.Request(url, body, headers, method="PUT"), timeout=60):
                    return True
            except OSError:
                return False

        nodes.until(is_accepted, "the worker takes the connector", pause=1)
        nodes.until(lambda: TOPIC.encode() in nodes.dlog(self.cluster.servers, "topic", "list"), "the topic exists")

    def assert_copied(self, changes):
        """Each change has one event, and the events give the table."""

        def events():
            records = nodes.records(self.cluster.servers, TOPIC)
            return [json.loads(record["value"]) for record in records if record["value"] is not None]

        nodes.until(lambda: len(events()) >= changes, f"{changes} changes are copied", 300, pause=1)
        copy = {}
        for event in events():
            if event["after"]:
                copy[event["after"]["id"]] = event["after"]["count"]
            else:
                del copy[event["before"]["id"]]
        table = dict(map(int, row.split("|")) for row in self.sql("select id, count from items").split())
        self.assertEqual((len(events()), copy), (changes, table))

    def test_the_topic_equals_the_table(self):
        self.cluster = nodes.Nodes(3)
        self.addCleanup(self.cluster.stop)
        self.port = real_postgres.start(self.addCleanup, "wal_level=logical")
        self.sql("create table items (id int primary key, count int)")
        self.sql(f"insert into items select generate_series(1, {ROWS}), 0")
        self.start_connector()
        self.assert_copied(ROWS)
        changes, ids = ROWS, itertools.count(1)
        for name in self.cluster.addresses:
            for step, gone in zip(range(20), ids, strict=False):
                if step == 10:
                    self.cluster.kill(name)
                self.sql(f"delete from items where id = {gone}; insert into items values ({gone + ROWS}, 0)")
                self.sql(f"update items set count = count + 1 where id between {gone + 1} and {gone + 10}")
                changes += 12
            self.assert_copied(changes)
            self.cluster.start_again(name)


if __name__ == "__main__":
    unittest.main()
