"""A commit that the network delays doesn't end the client's next transaction, although its protocol allows that."""

import contextlib
import socket
import threading
import unittest

import kafka_requests
import nodes
from kafka_clients import TIMEOUT
from kafka_transactions import ALL

END_TXN = (26).to_bytes(2, "big")
NOT_COORDINATOR = (16).to_bytes(2, "big")


class Proxy:
    """Holds the first EndTxn back, and cuts its client off. `held` is the request and its connection to the node."""

    def __init__(self):
        self.listener, self.node, self.held = socket.create_server(("127.0.0.1", nodes.free_ports(1)[0])), None, None
        self.address = "{}:{}".format(*self.listener.getsockname())

    def start(self, node):
        host, port = node.split(":")
        self.node = host, int(port)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client):
        node = socket.create_connection(self.node, TIMEOUT)
        with contextlib.suppress(OSError), client, client.makefile("rb") as requests:
            while length := requests.read(4):
                request = length + requests.read(int.from_bytes(length, "big"))
                if request[4:6] == END_TXN and not self.held:
                    self.held = request, node
                    return
                node.sendall(request)
                answer = kafka_requests.answer(node)
                client.sendall(len(answer).to_bytes(4, "big") + answer)
        node.close()


class Proxied(nodes.Nodes):
    def __init__(self, listener, proxy):
        self.listener, self.proxy = listener, proxy
        super().__init__(1)

    def start(self, name):
        self.commands[name] += [
            "--advertise",
            self.addresses[name],
            "--listen",
            self.listener,
            "--advertise",
            self.proxy,
        ]
        super().start(name)


class LateCommit(unittest.TestCase):
    def test_the_next_transaction_can_still_abort(self):
        proxy = Proxy()
        self.addCleanup(proxy.listener.close)
        # Kafka's clients come through the proxy, and dlog's own through a second listener.
        behind = f"127.0.0.1:{nodes.free_ports(1)[0]}"
        cluster = Proxied(behind, proxy.address)
        self.addCleanup(cluster.stop)
        proxy.start(behind)
        for kind in ALL:
            with self.subTest(kind.name):
                topic, proxy.held = kind.name, None
                nodes.dlog(cluster.servers, "topic", "create", topic)
                client = kind(proxy.address, topic)
                self.addCleanup(client.close)
                client.begin()
                client.write(topic, [(0, b"committed")])
                client.commit()
                client.begin()
                client.write(topic, [(0, b"aborted")])
                late, connection = proxy.held
                with connection:
                    connection.sendall(late)
                    self.assertIn(NOT_COORDINATOR, kafka_requests.answer(connection)[8:])
                client.abort()
                read = nodes.dlog(cluster.servers, "consume", topic, "--read", "linearizable", "--timeout", "60s")
                self.assertEqual(read, b"committed\n")


if __name__ == "__main__":
    unittest.main()
