"""Stands in for the load balancer of a Service: a port on loopback that forwards its connections."""

import contextlib
import socket
import socketserver
import threading


def copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


class Balancer(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port = self.server_address[1]
        self.target: tuple[str, int] | None = None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request: socket.socket, client_address: object) -> None:
        with socket.create_connection(self.target) as pod:
            threading.Thread(target=copy, args=(request, pod), daemon=True).start()
            copy(pod, request)

    def close(self) -> None:
        self.shutdown()
        self.server_close()
