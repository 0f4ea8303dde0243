"""Finds ports for `raftcached dev`, and corrupts the memory of a node."""

import socket


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


def dev_port() -> int:
    """The nodes use three ports from here, and those 10,000 and 20,000 above them."""
    while True:
        port = free_port() % 10_000 + 12_000
        try:
            for offset in (0, 1, 2, 10_000, 10_001, 10_002, 20_000, 20_001, 20_002):
                socket.create_server(("127.0.0.1", port + offset)).close()
            return port
        except OSError:
            continue


def change_memory(pid: int, old: bytes, new: bytes) -> int:
    """Corrupts the memory of a process, and returns how often `old` was replaced."""
    count = 0
    with open(f"/proc/{pid}/maps") as maps, open(f"/proc/{pid}/mem", "r+b", buffering=0) as memory:
        for area in maps:
            addresses, rights = area.split()[:2]
            begin, end = (int(address, 16) for address in addresses.split("-"))
            if not rights.startswith("rw"):
                continue
            memory.seek(begin)
            try:
                held = memory.read(end - begin)
            except OSError:
                continue
            at = held.find(old)
            while at != -1:
                memory.seek(begin + at)
                memory.write(new)
                count += 1
                at = held.find(old, at + 1)
    return count
