"""Leaders die again and again under idempotent producers of every library. For `make kafka`."""

import itertools
import json
import os
import threading
import time
import unittest

import kafka_clients
import nodes

# For how long, and how often a node is killed, in seconds.
SECONDS = int(os.environ.get("DLOG_KAFKA_SECONDS", "300"))
EVERY = 10
WRITERS = (
    (kafka_clients.Confluent, {"enable.idempotence": True}),
    (kafka_clients.Python, {"enable_idempotence": True}),
    (kafka_clients.Aio, {"enable_idempotence": True}),
    *((program, {}) for program in kafka_clients.PROGRAMS),
)


@unittest.skipUnless(os.environ.get("DLOG_KAFKA_LONG"), "only make kafka has the time")
class LeadersDie(unittest.TestCase):
    def test_nothing_is_lost_twice_or_out_of_order(self):
        cluster = nodes.Nodes(3)
        self.addCleanup(cluster.stop)
        ended = threading.Event()
        sent, errors, threads = {}, {}, []

        def records(name):
            for number in itertools.count():
                if ended.is_set():
                    return
                if number % 10 == 0:
                    time.sleep(0.01)
                value = f"{name} {number}".encode()
                sent[name].append(value)
                yield b"key", value, [], None

        def write(writer, options):
            errors[writer.name] = writer(cluster.servers).write(writer.name, records(writer.name), **options)

        for writer, options in WRITERS:
            # The leader's clock says when each record was taken.
            nodes.dlog(cluster.servers, "topic", "create", writer.name, "--config", "timestamp.type=append")
            sent[writer.name] = []
            threads.append(threading.Thread(target=write, args=(writer, options)))
            threads[-1].start()
        deadline = time.monotonic() + SECONDS
        for writer, _ in itertools.cycle(WRITERS):
            time.sleep(EVERY)
            if time.monotonic() > deadline:
                break
            cluster.start_again(cluster.kill_leader(writer.name))
        ended.set()
        for thread in threads:
            thread.join(5 * kafka_clients.TIMEOUT)
        for name, values in sent.items():
            with self.subTest(writer=name):
                self.assertEqual(errors[name], [])
                lines = nodes.dlog(cluster.servers, "consume", name, "--output", "json").splitlines()
                found = [json.loads(line) for line in lines]
                self.assertEqual([record["value"].encode() for record in found], values)
                times = [record["timestamp"] for record in found]
                longest = sorted(later - earlier for earlier, later in itertools.pairwise(times))[-5:]
                print(f"{name}: {len(values)} records, the longest pauses took {longest} ms", flush=True)


if __name__ == "__main__":
    unittest.main()
