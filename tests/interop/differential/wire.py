"""Requests, and connections that send them."""

import socket
import struct
import time
from typing import NamedTuple

# How long anything may take, in seconds: machines that run tests are slow.
TIMEOUT = 240
# In place of an answer.
CLOSED = "closed"


class Request(NamedTuple):
    api: str
    fields: dict

    def but(self, **fields):
        return Request(self.api, self.fields | fields)


def request(api, **fields):
    """The fields have the names of Kafka's schemas."""
    return Request(api, fields)


def until(condition, what):
    """Waits until `condition` returns something true, and returns that."""
    deadline, pause = time.monotonic() + TIMEOUT, 0.005
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited in vain for {what}")
        time.sleep(pause)
        pause = min(pause * 1.5, 0.25)
    return result


class Connection:
    def __init__(self, schemas, port, tls=None):
        self.schemas, self.correlation = schemas, 0
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.stream = self.socket.makefile("rb")

    def close(self):
        self.stream.close()
        self.socket.close()

    def write(self, data):
        try:
            self.socket.sendall(struct.pack(">I", len(data)) + data)
        except TimeoutError:
            raise
        except OSError:
            pass  # The next read says that the connection is closed.

    def read(self):
        try:
            length = self.stream.read(4)
            return self.stream.read(int.from_bytes(length, "big")) if length else CLOSED
        except TimeoutError:
            raise
        except OSError:
            return CLOSED

    def send(self, request, version, shown=None):
        """Returns a function that waits for the answer."""
        self.correlation = correlation = self.correlation + 1
        self.write(self.schemas.encode(request.api, version, correlation, request.fields))

        def answer():
            data, fields_of = self.read(), version if shown is None else shown
            return data if data == CLOSED else self.schemas.decode(request.api, version, correlation, data, fields_of)

        return answer
