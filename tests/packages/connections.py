"""Opens connections to an agent, runs a command, and checks that each connection is still served.

usage: connections.py PORT COUNT COMMAND...
"""

import socket
import subprocess
import sys
import time

TIMEOUT_S = 30


def is_served(client: socket.socket) -> bool:
    try:
        client.sendall(b"mn\r\n")
        return client.recv(16) == b"MN\r\n"
    except ConnectionError:
        return False


def main(port: int, count: int, command: list[str]) -> int:
    clients = []
    for _ in range(count):
        clients.append(socket.create_connection(("127.0.0.1", port), TIMEOUT_S))
        assert is_served(clients[-1])
    began = time.monotonic()
    subprocess.run(command, check=True)
    served = sum(map(is_served, clients))
    print(f"figure: {served} of {count} are served after {time.monotonic() - began:.2f} s")
    return int(served != count)


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:]))
