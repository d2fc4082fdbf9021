"""A TCP relay on loopback that stands for a long or thin link, or for a load balancer."""

import asyncio
import contextlib
import threading

from nodes import free_ports


class Relay:
    """Passes connections on to `target`. `round_trip` is in seconds, and `rate` in bytes a second."""

    def __init__(self, stack):
        [self.port] = free_ports(1)
        self.address = f"127.0.0.1:{self.port}"
        self.target = None
        self.round_trip = 0
        self.rate = None
        self.connections = 0
        self.writers = set()
        self.free_at = 0
        self.loop = asyncio.new_event_loop()
        server = self.loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", self.port))
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        stack.callback(self.loop.call_soon_threadsafe, server.close)

    def point_at(self, target):
        """Also closes the present connections."""
        self.target = target
        for writer in list(self.writers):
            self.loop.call_soon_threadsafe(writer.close)

    async def serve(self, reader, writer):
        self.connections += 1
        with contextlib.suppress(OSError), contextlib.closing(writer):
            far_reader, far_writer = await asyncio.open_connection(*self.target.split(":"))
            self.writers.add(writer)
            await asyncio.gather(self.carry(reader, far_writer), self.carry(far_reader, writer))
        self.writers.discard(writer)

    async def carry(self, reader, writer):
        queue = asyncio.Queue(1024)

        async def deliver():
            with contextlib.suppress(OSError), contextlib.closing(writer):
                while (item := await queue.get())[1]:
                    await asyncio.sleep(item[0] - self.loop.time())
                    writer.write(item[1])
                    await writer.drain()

        delivering = asyncio.create_task(deliver())
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                if self.rate:
                    self.free_at = max(self.free_at, self.loop.time()) + len(data) / self.rate
                    await asyncio.sleep(self.free_at - self.loop.time())
                await queue.put((self.loop.time() + self.round_trip / 2, data))
        await queue.put((0, b""))
        await delivering
