"""How long a session may be idle."""

import time
from dataclasses import dataclass

SLACK_MAX_S = 60
#: memcached takes a larger exptime for a date.
RELATIVE_MAX_S = 30 * 86400
DATE_MAX = 0x7FFFFFFF


@dataclass(frozen=True)
class Lifetime:
    """An item gets some slack beyond `seconds`, so that few requests need to refresh it."""

    seconds: int
    has_slack: bool = True

    @property
    def ttl(self) -> int:
        slack = min((self.seconds + 19) // 20, SLACK_MAX_S) if self.has_slack else 0
        return self.seconds + slack

    @property
    def exptime(self) -> int:
        ttl = self.ttl
        if ttl <= 0:
            return -1
        return ttl if ttl <= RELATIVE_MAX_S else min(int(time.time()) + ttl, DATE_MAX)

    def needs_refresh(self, remaining_s: float) -> bool:
        """Whether an item would expire too early, or too late after a change of the settings."""
        return not self.seconds <= remaining_s <= self.ttl
