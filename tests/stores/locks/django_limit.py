"""django-ratelimit on django-redis lets exactly 5 of 20 threads pass."""

import concurrent.futures
import sys
import threading

from django.conf import settings
from django.core.cache import cache
from django.http import HttpRequest
from django_ratelimit.core import is_ratelimited

LIMIT, THREADS = 5, 20
location = f"redis://127.0.0.1:{sys.argv[1]}/1"
backend = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": location}
settings.configure(CACHES={"default": backend})
together = threading.Barrier(THREADS)


def passes(user: str) -> bool:
    together.wait()
    return not is_ratelimited(
        HttpRequest(), group="login", key=lambda *_: user, rate=f"{LIMIT}/365d", increment=True
    )


with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
    passed = [sum(pool.map(passes, [user] * THREADS)) for user in "abcdefghij"]
assert set(passed) == {LIMIT}, passed

try:
    print(cache.incr("count"))
except ValueError as error:
    print(error)
print(cache.incr("count", 7, ignore_key_check=True), cache.decr("count", 9), cache.ttl("count"))
with cache.lock("lock", timeout=3600):
    print(cache.has_key("lock"))
print(cache.has_key("lock"))
