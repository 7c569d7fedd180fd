"""What the policies need to know about the pods of this node. `knode.pods.workers` provides it."""

import asyncio
from collections.abc import Sequence
from typing import Protocol

from kcore.meta.objects import Obj


class LocalPod(Protocol):
    desired: Obj
    removed: bool

    @property
    def uid(self) -> str: ...

    @property
    def key(self) -> str: ...

    @property
    def address(self) -> str: ...

    @property
    def shares_network(self) -> bool: ...

    @property
    def predates_traced_policies(self) -> bool: ...


class LocalPods(Protocol):
    adopted: asyncio.Event

    def states(self) -> Sequence[LocalPod]: ...

    def is_static(self, uid: str) -> bool: ...
