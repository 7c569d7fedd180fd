"""Limits on each client's requests: how many it may send in a given time, and how many may be in flight.

Source: nginx.org, ngx_http_limit_req_module with `nodelay`, and ngx_http_limit_conn_module.
"""

from collections import Counter, OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from kingress.routing.messages import Request, Response, Slot, answer

CLIENTS_MAX = 16_384
"""The most clients whose rates one Ingress remembers. The one that was admitted longest ago is forgotten."""


class Rate(NamedTuple):
    """A leaky bucket."""

    per_s: float
    burst: int
    """How many requests a client may be ahead of the rate."""


class ClientCounts:
    """What the clients of one Ingress have used. It outlives the routing tables, so a change resets no limit."""

    def __init__(self) -> None:
        self.in_flight: Counter[str] = Counter()
        self._ahead: OrderedDict[str, tuple[float, dict[Rate, float]]] = OrderedDict()
        """For each client, the time of its last admitted request, and how far it was ahead of each rate then."""

    def admits(self, client: str, rates: Sequence[Rate], now: float) -> bool:
        """Whether a request keeps to all rates. A refused one is not counted."""
        then, before = self._ahead.get(client, (now, {}))
        ahead = {rate: max(before.get(rate, -1) + 1 - rate.per_s * (now - then), 0) for rate in rates}
        if any(count > rate.burst for rate, count in ahead.items()):
            return False
        self._ahead[client] = now, ahead
        self._ahead.move_to_end(client)
        if len(self._ahead) > CLIENTS_MAX:
            self._ahead.popitem(last=False)
        return True

    def take_slot(self, client: str) -> Slot:
        self.in_flight[client] += 1
        return Slot(partial(self._release, client))

    def _release(self, client: str) -> None:
        self.in_flight[client] -= 1
        if not self.in_flight[client]:
            del self.in_flight[client]


@dataclass(frozen=True, slots=True)
class ClientLimit:
    """A filter that answers 503 to a client above its limits."""

    counts: ClientCounts
    clock: Callable[[], float]
    rates: Sequence[Rate]
    in_flight_max: int
    """Zero means no limit."""
    is_exempt: Callable[[str], bool]

    def __call__(self, request: Request) -> Response | Slot | None:
        client = request.client
        if self.is_exempt(client):
            return None
        if self.rates and not self.counts.admits(client, self.rates, self.clock()):
            return answer(503, 'this client exceeds limit-rps or limit-rpm')
        if not self.in_flight_max:
            return None
        if self.counts.in_flight[client] >= self.in_flight_max:
            return answer(503, 'this client exceeds limit-connections')
        return self.counts.take_slot(client)
