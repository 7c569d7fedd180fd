"""The numbers of clients, keys and bytes with which the store is measured. `bench/shapes.py` has those of `watch`."""

import itertools
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from bench.shapes import IN_FLIGHT_MIB_MAX, VALUE_BYTES

CLIENTS_MAX = 10_000
KEYS_MAX = 1_000_000
STORED_MIB_MAX = 1024
"""The most that the values of a case's keys may take together. It is half of a store's default quota."""


class Size(NamedTuple):
    """The numbers of one case."""

    clients: int
    keys: int
    value_bytes: int

    @property
    def value(self) -> bytes:
        return b'x' * self.value_bytes


class Sizes(NamedTuple):
    """Numbers of which each combination is a case. Those that a user has not chosen are empty."""

    clients: Sequence[int] = ()
    keys: Sequence[int] = ()
    value_bytes: Sequence[int] = ()


class Work(NamedTuple):
    """Work on the store, with the numbers that it has unless a user chooses others."""

    usual: Sizes
    smoke: Sizes
    title: str = '{clients} clients'
    """The beginning of a case's name, as a template. Doubled braces are left for the benchmark to fill."""

    def cases(self, chosen: Sizes, *, smoke: bool = False) -> dict[str, Size]:
        """The cases by name. A name has the title's number, and each other that is not the usual one."""
        lists = zip(chosen, self.smoke if smoke else Sizes(), self.usual, strict=True)
        numbers = [mine or small or usual for mine, small, usual in lists]
        return {self._name(size): size for size in map(Size._make, itertools.product(*numbers))}

    def _name(self, size: Size) -> str:
        others = [
            f'{number} {field.removeprefix("value_")}'
            for field, number, usual in zip(Size._fields, size, self.usual, strict=True)
            if f'{{{field}}}' not in self.title and number not in usual
        ]
        return ', '.join([self.title.format(**size._asdict()), *others])


PUT = Work(Sizes((1, 100, 1000), (0,), (VALUE_BYTES,)), Sizes((1, 10)))
FILL = Work(Sizes((400,), (100_000,), (VALUE_BYTES,)), Sizes(keys=(1_000,)), '{keys} keys')
GET = Work(Sizes((1, 100, 1000), (1,), (VALUE_BYTES,)), Sizes((1, 10)))
CAS = Work(Sizes((1, 4, 16, 64), (1,), (VALUE_BYTES,)), Sizes((1, 4)), '{clients} contenders')
LEASE = Work(Sizes((1, 100), (0,), (VALUE_BYTES,)), Sizes((1, 10)))
FAILOVER = Work(Sizes((1,), (50,), (VALUE_BYTES,)), Sizes(), '{{fault}}')
RESTART = Work(Sizes((200,), (100_000,), (1_000,)), Sizes(keys=(1_000,)), '{keys} keys')
WORKS: Mapping[str, Work] = {
    'put': PUT,
    'get': GET,
    'cas': CAS,
    'lease': LEASE,
    'failover': FAILOVER,
    'restart': RESTART,
}


def beyond_limits(bench: str, chosen: Sizes) -> str:
    """Which limit a user's numbers pass, if any."""
    if not all(1 <= count <= CLIENTS_MAX for count in chosen.clients):
        return f'--clients takes 1 to {CLIENTS_MAX}'
    if not all(1 <= count <= KEYS_MAX for count in chosen.keys):
        return f'--keys takes 1 to {KEYS_MAX}'
    if bench == 'lease' and chosen.value_bytes and not chosen.keys:
        return 'a lease has no value; with --keys, the leases hold keys of that size'
    for clients, keys, value_bytes in WORKS[bench].cases(chosen).values():
        if clients * value_bytes > IN_FLIGHT_MIB_MAX * 2**20:
            return f'{clients} clients × {value_bytes} bytes is over {IN_FLIGHT_MIB_MAX} MiB in flight; lower --clients'
        if keys * value_bytes > STORED_MIB_MAX * 2**20:
            return f'{keys} keys × {value_bytes} bytes is over {STORED_MIB_MAX} MiB in the store; lower --keys'
    return ''
