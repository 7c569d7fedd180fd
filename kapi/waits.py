"""Requests that wait for another server, such as streams and the calls of webhooks.

Such a request does no work here, so it gives up its seat of priority and fairness. It holds a place in its stead.
Places are plenty, and nobody gets more than half of those that the others have left. So neither a user with many
streams nor a server that hangs takes anything from the other users. Kubernetes keeps the seat, and limits no streams.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple

from kapi.errors import TooManyRequests
from kcore.env import openfiles

PLACES_MAX = 8_000
"""The places of one API server, if it has two descriptors for each."""
PLACE_BYTES = 64 * 1024
"""A call takes a further place for each such part of its body, which stays in memory meanwhile."""
SEAT_S = 0.1
"""How long a request keeps its seat while it waits. So the seats still limit the calls of a server that is quick."""
STREAMS = 'streams'
"""The destination of all logs, exec, attach, port-forward and proxy requests."""


class Share(NamedTuple):
    """A user and a destination."""

    user: str
    what: str
    address: str


class Places:
    """Counts the places that each user holds for each destination."""

    def __init__(self) -> None:
        self.taken = 0
        self._held: Counter[Share] = Counter()

    def take(self, share: Share, count: int) -> None:
        """Raises TooManyRequests."""
        total = min(PLACES_MAX, openfiles.client_descriptors() // 2)
        if self._held[share] >= total - self.taken:
            raise TooManyRequests(
                f'too many requests wait for other servers: {self.taken} of {total} places are taken, and '
                f'this user has its share of {self._held[share]} for {share.what}'
            )
        if not openfiles.may_open_for_client():
            raise TooManyRequests(f'the API server {openfiles.SHORTAGE}')
        self._held[share] += count
        self.taken += count

    def give_back(self, share: Share, count: int) -> None:
        self.taken -= count
        self._held[share] -= count
        if not self._held[share]:
            del self._held[share]


class Caller:
    """The request on whose behalf a task calls other servers."""

    __slots__ = ('places', 'seats', 'user')

    def __init__(self) -> None:
        self.places: Places | None = None
        """None if no call is to be refused."""
        self.user = ''
        """Empty until the request is authenticated."""
        self.seats: list[Callable[[], None]] = []
        """The functions that give up what the request holds for working."""

    def stand_up(self) -> None:
        while self.seats:
            self.seats.pop()()

    def end(self) -> None:
        """End the request. Tasks that it has started may go on, and are the server's own from now on."""
        self.places = None
        self.stand_up()


CALLER: ContextVar[Caller | None] = ContextVar('caller', default=None)


@contextmanager
def waiting_for(what: str, address: str = '', body_bytes: int = 0) -> Iterator[None]:
    """Let the present request, if there is one, wait for another server during the block. Raises TooManyRequests.

    The refusal names `what`, but not the `address`, which may hold a secret.
    It is no failure of that server, so no `failurePolicy` may ignore it.
    """
    caller = CALLER.get()
    if caller is None:
        yield
        return
    places = caller.places
    share = Share(caller.user, what, address)
    count = 1 + body_bytes // PLACE_BYTES
    if places:
        places.take(share, count)
    timer = asyncio.get_running_loop().call_later(SEAT_S, caller.stand_up) if caller.seats else None
    try:
        yield
    finally:
        if timer:
            timer.cancel()
        if places:
            places.give_back(share, count)
