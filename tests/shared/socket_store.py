"""Runs a service with a store of sockets as systemd has it, and restarts the service on SIGHUP.

usage: socket_store.py STORED_MAX COMMAND...
"""

import fcntl
import os
import select
import signal
import socket
import sys

FIRST_FD = 3


def start(command: list[str], stored: list[tuple[str, int]]) -> int:
    if pid := os.fork():
        return pid
    free = FIRST_FD + len(stored)
    copies = [fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, free) for _, fd in stored]
    for place, fd in enumerate(copies, FIRST_FD):
        os.dup2(fd, place)
    os.environ["LISTEN_PID"] = str(os.getpid())
    os.environ["LISTEN_FDS"] = str(len(stored))
    os.environ["LISTEN_FDNAMES"] = ":".join(name for name, _ in stored)
    os.execvp("setpriv", ["setpriv", "--pdeathsig", "KILL", *command])


def receive(notify: socket.socket, stored: list[tuple[str, int]], stored_max: int) -> None:
    text, fds, _, _ = socket.recv_fds(notify, 4096, 253)
    name = text.decode().partition("FDNAME=")[2]
    if text.startswith(b"FDSTOREREMOVE=1"):
        for entry in [entry for entry in stored if entry[0] == name]:
            stored.remove(entry)
            os.close(entry[1])
    for fd in fds:
        if len(stored) < stored_max:
            os.set_inheritable(fd, False)
            stored.append((name, fd))
        else:
            os.close(fd)


def watch_ends() -> int:
    """Returns a descriptor that counts the ends of child processes."""
    ends = os.eventfd(0)

    def note(*_: object) -> None:
        if os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            os.eventfd_write(ends, 1)

    # Portable builds of Python have no `os.pidfd_open`.
    signal.signal(signal.SIGCHLD, note)
    return ends


def main(stored_max: int, command: list[str]) -> None:
    notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    notify.bind("")
    os.environ["NOTIFY_SOCKET"] = "@" + notify.getsockname()[1:].decode()
    os.environ["FDSTORE"] = str(stored_max)
    stored: list[tuple[str, int]] = []
    ended = watch_ends()
    pid = start(command, stored)
    signal.signal(signal.SIGHUP, lambda *_: os.kill(pid, signal.SIGTERM))
    while True:
        while notify.fileno() in select.select([notify.fileno(), ended], [], [])[0]:
            receive(notify, stored, stored_max)
        os.eventfd_read(ended)
        if os.waitpid(pid, 0)[1] != 0:
            sys.exit("the service has failed")
        pid = start(command, stored)
        print(f"restarted with {len(stored)} stored sockets", flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
