"""Bounds the memory of writes that also read.

Every member keeps a write's result in the proposer's session until it is answered, and a small request can have a large
result. So writes wait while the results of those in flight may be large.
"""

from collections.abc import Callable, Hashable, Sequence
from typing import Any

from kstore.errors import Overloaded
from kstore.member.sharing import FairQueue
from kstore.member.tickets import INFLIGHT_BYTES_MAX
from kstore.model import Do, PutFlag
from kstore.mvcc.store import Store

RESULTS_BYTES_MAX = 16 * 1024 * 1024
"""The estimated size of the results in flight at which further writes that read have to wait."""
RANGE_BYTES = 1024 * 1024
"""The assumed size of a result with several keys, whose real size is not known without reading them."""
CALL_BYTES = 4096
"""The memory that a waiting write is assumed to hold besides its request."""
_PREV_KV = int(PutFlag.PREV_KV)
_PUT, _DELETE, _RANGE = map(int, (Do.PUT, Do.DELETE, Do.RANGE))


def estimate(store: Store, op: Sequence[Any]) -> int:
    """The size of the key-values in the result of an operation, if it ran now. It stops counting at a large one."""
    kind = op[0]
    if kind == _PUT:
        return _size(store, op[1], None) if len(op) > 4 and op[4] & _PREV_KV else 0
    if kind == _RANGE:
        return _size(store, op[1], op[2] if len(op) > 2 else None)
    if kind == _DELETE:
        return _size(store, op[1], op[2]) if op[3] & _PREV_KV else 0
    return max(_of_branch(store, op[2]), _of_branch(store, op[3]))


def _of_branch(store: Store, branch: Sequence[Any]) -> int:
    size = 0
    for op in branch:
        size += estimate(store, op)
        if size > RESULTS_BYTES_MAX:
            break
    return size


def _size(store: Store, key: bytes, end: bytes | None) -> int:
    return len(store.current(key) or b'') if end is None and store.whole else RANGE_BYTES


class Allowance:
    """Starts each client's writes in their order, as long as their results fit."""

    def __init__(self) -> None:
        self._used = self._waiting_bytes = 0
        self._waiting: FairQueue[tuple[int, int, Callable[[], None]]] = FairQueue()
        self._is_starting = False

    def take(self, client: Hashable, size: int, request_bytes: Callable[[], int], start: Callable[[], None]) -> None:
        """Reserve `size` bytes for a result, and call `start` once they fit.

        `give_back` must follow. Raises Overloaded.
        """
        if not self._waiting and self._used < RESULTS_BYTES_MAX:
            self._used += size
            start()
        elif self._waiting_bytes < INFLIGHT_BYTES_MAX or not self._waiting.count(client):
            held = CALL_BYTES + request_bytes()
            self._waiting_bytes += held
            self._waiting.append(client, (size, held, start))
        else:
            raise Overloaded('too many writes wait for room for their results')

    def give_back(self, size: int) -> None:
        self._used -= size
        if self._is_starting:
            return  # a write has ended at once
        self._is_starting = True
        while self._waiting and self._used < RESULTS_BYTES_MAX:
            size, held, start = self._waiting.pop()
            self._waiting_bytes -= held
            self._used += size
            start()
        self._is_starting = False
