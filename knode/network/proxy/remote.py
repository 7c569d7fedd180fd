"""What the proxy needs to reach pods of other machines. `knode.network.mesh` implements it."""

from collections.abc import Callable
from typing import Protocol

from knode.network.proxy.end import End
from knode.network.proxy.model import Address

REMOTE_POD = 'remote pod'
"""The name that takes a Service's place in a frontend that stands for a pod of another machine."""


class RemoteChannel(Protocol):
    """A UDP flow to a pod of another machine."""

    def send(self, data: memoryview) -> None: ...

    def close(self) -> None: ...


class Remote(Protocol):
    """Opens connections and flows to the pods of other machines."""

    def has(self, address: str) -> bool:
        """Whether the address is a pod's that must not be dialled on this machine."""

    def connect(
        self,
        client: str,
        server: Address,
        patience_s: float,
        then: Callable[[End | None], None],
        node: str = '',
    ) -> None:
        """Call `then` once; with None if the pod refuses or cannot be reached. node: see `Backend.through`."""

    def channel(
        self,
        client: str,
        server: Address,
        received: Callable[[memoryview], None],
        refused: Callable[[], None],
        node: str = '',
    ) -> RemoteChannel | None:
        """Open a UDP flow to a pod; None if the pod's machine cannot be reached."""


class Nowhere:
    """A `Remote` that refuses everything."""

    def has(self, address: str) -> bool:
        return True

    def connect(
        self,
        client: str,
        server: Address,
        patience_s: float,
        then: Callable[[End | None], None],
        node: str = '',
    ) -> None:
        then(None)

    def channel(
        self,
        client: str,
        server: Address,
        received: Callable[[memoryview], None],
        refused: Callable[[], None],
        node: str = '',
    ) -> RemoteChannel | None:
        return None
