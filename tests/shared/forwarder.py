"""Copies bytes between one listening port and another port until it is killed.

Usage: forwarder.py LISTEN_PORT TARGET_PORT [ROUND_TRIP_SECONDS]
"""

import asyncio
import contextlib
import selectors
import sys

HOST = "127.0.0.1"
BUF_LEN = 64 * 1024


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay_s: float) -> None:
    later = asyncio.get_running_loop().call_later
    with contextlib.suppress(OSError):
        while data := await reader.read(BUF_LEN):
            later(delay_s, writer.write, data)
            await writer.drain()
    later(delay_s, writer.close)


async def main(listen_port: int, target_port: int, round_trip_s: float = 0) -> None:
    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            target_reader, target_writer = await asyncio.open_connection(HOST, target_port)
        except OSError:
            writer.close()
            return
        delay_s = round_trip_s / 2
        await asyncio.gather(
            copy(reader, target_writer, delay_s), copy(target_reader, writer, delay_s)
        )

    server = await asyncio.start_server(forward, HOST, listen_port)
    await server.serve_forever()


# The default selector, epoll, rounds each delay up to a millisecond.
loop = asyncio.SelectorEventLoop(selectors.SelectSelector())
loop.run_until_complete(main(int(sys.argv[1]), int(sys.argv[2]), *map(float, sys.argv[3:])))
