"""Calls each method of redis-py's Lock on a lock that is held, endless, stolen or expired."""

import concurrent.futures
import itertools
import sys

import redis

HOUR = 3600
client = redis.StrictRedis("127.0.0.1", int(sys.argv[1]))
calls: list[tuple[str, list[int]]] = [("release", []), ("extend", [HOUR]), ("extend", [-9 * HOUR])]
if redis.VERSION >= (3, 3):
    calls += [("reacquire", [])]
if redis.VERSION >= (3, 5):
    calls += [("extend", [HOUR, True]), ("extend", [0, True])]


def hours() -> int:
    ttl = client.ttl("lock")
    return ttl if ttl < 0 else round(ttl / HOUR)


EVENTS = ["EXPIRE lock 7200", "PERSIST lock", "SET lock thief EX 7200", "DEL lock"]
for event, (method, arguments) in itertools.product(EVENTS, calls):
    lock = client.lock("lock", timeout=5 * HOUR)
    assert lock.acquire(blocking=False)
    assert not client.lock("lock").acquire(blocking=False)
    client.execute_command(*event.split())
    try:
        result = getattr(lock, method)(*arguments)
    except redis.exceptions.LockError as error:
        result = error
    print(event, method, arguments, result, hours())
    client.delete("lock")

lock = client.lock("lock", timeout=HOUR, thread_local=False)
with lock, concurrent.futures.ThreadPoolExecutor(8) as pool:
    assert all(pool.map(lock.extend, [HOUR] * 8))
    print("concurrent extensions", hours())
