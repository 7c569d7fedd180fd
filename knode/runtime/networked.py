"""Starts and reaches the pods that have a network of their own, in either sandbox."""

import os
import socket
from typing import Any

from kcore.env import Env
from kcore.env.net import connect_or_close
from kcore.ip import IPV4_LOOPBACK_PREFIX, IPV6, family_of
from knode.network.netns.networks import BACKLOG, PodNetworks
from knode.network.traced import TracedNetwork
from knode.node.errors import NetworkError, ShimError, ShimGone
from knode.runtime.driver import LOCALHOST, Handle, SandboxSpec
from knode.runtime.shim.state import ShimState
from knode.runtime.shim_client import ShimConnection
from knode.runtime.zygote import Zygote


class Networked:
    """Pods with network namespaces. Their zygote is in the user namespace that owns these namespaces."""

    def __init__(self, env: Env, networks: PodNetworks | None) -> None:
        """networks: None if no pod of this node has its own network."""
        self._networks = networks
        self._zygote = Zygote(env)
        self._router = 0

    async def refusal(self) -> str:
        """Why pods cannot have their own networks, found by trying; empty if they can."""
        try:
            await (await self._prepared()).probe()
        except (NetworkError, OSError) as e:
            return str(e)
        return ''

    async def fork(self, sandbox: SandboxSpec, *, own_pids: bool) -> tuple[ShimConnection, ShimState]:
        """Create the pod's network, and fork its shim inside it. Raises ShimError."""
        try:
            networks = await self._prepared()
            network = await networks.add(sandbox.uid, sandbox.address)
        except NetworkError as e:
            raise ShimError(f'pod network: {e}') from e
        try:
            return await self._zygote.fork(sandbox, own_pids=own_pids, network=network)
        except ShimError:
            networks.release(sandbox.uid)
            raise
        finally:
            os.close(network)

    def spec_of(self, handle: Handle) -> dict[str, Any]:
        """What the shim must know about the pod's network when it starts a container."""
        return {}

    async def run_in_root(self, operation: dict[str, Any], namespace: int) -> tuple[ShimConnection, Any]:
        """Run an operation in the user namespace of these pods; see `Zygote.run_in_root`."""
        try:
            await self._prepared()
        except NetworkError as e:
            raise ShimError(f'pod network: {e}') from e
        return await self._zygote.run_in_root(operation, namespace)

    async def _prepared(self) -> PodNetworks:
        """The pod networks, with the holder and the zygote ready. Raises NetworkError."""
        if self._networks is None:
            raise NetworkError('this node runs no service proxy (--proxy-mode)')
        await self._networks.prepare()
        router = await self._networks.router()
        if router != self._router:  # a zygote of the one before cannot enter this one's pods
            await self._zygote.close()
            self._zygote.keeps = self._networks.keeping()
            self._zygote.ids = self._networks.ids
            self._router = router
        return self._networks

    async def adopt(self, handle: Handle) -> None:
        """Take over the network of a pod of a previous agent. Raises ShimGone if the network is lost."""
        if handle.own_network:
            try:
                await (await self._prepared()).adopt(handle.uid, handle.address, handle.pid)
            except NetworkError as e:
                raise ShimGone(f'pod network: {e}') from e

    async def leave(self, handle: Handle) -> None:
        """Remove the pod from the pod network. Raises ShimError."""
        if handle.own_network and self._networks is not None:
            try:
                await self._networks.remove(handle.uid)
            except NetworkError as e:
                raise ShimError(f'pod network: {e}') from e

    def release(self, handle: Handle) -> None:
        """Release the network namespace of a pod whose shim is dead."""
        if self._networks is not None:
            self._networks.release(handle.uid)

    async def connect(self, handle: Handle, port: int, client: str) -> socket.socket:
        """Connect to a port of a pod with its own network. Raises OSError, NetworkError."""
        networks = await self._prepared()
        if client != LOCALHOST:
            return await networks.connect(handle.address, port, client=client)
        try:
            return await connect_or_close(await networks.inside(handle.uid), LOCALHOST, port)
        except ConnectionRefusedError:
            if IPV6 not in networks.families:
                raise
        return await connect_or_close(await networks.inside(handle.uid, IPV6), '::1', port)

    async def listen(self, handle: Handle, port: int) -> socket.socket:
        """Listen at a port inside a pod's own network. Raises OSError, NetworkError."""
        sock = await (await self._prepared()).inside(handle.uid, family_of(handle.address))
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind((handle.address, port))
            sock.listen(BACKLOG)
        except OSError:
            sock.close()
            raise
        return sock

    async def close(self) -> None:
        """End the zygote. The shims keep running."""
        await self._zygote.close()


class TracedNetworked:
    """Does for traced pods what `Networked` does. Their networks exist only in their tracers."""

    def __init__(self, zygote: Zygote, network: TracedNetwork) -> None:
        self._zygote = zygote
        self._network = network

    async def refusal(self) -> str:
        return ''

    async def fork(self, sandbox: SandboxSpec, *, own_pids: bool) -> tuple[ShimConnection, ShimState]:
        if not self._network.map.real(sandbox.address).startswith(IPV4_LOOPBACK_PREFIX):
            raise ShimError(
                f'pod network: a traced pod needs a loopback address or --pod-network private, not {sandbox.address}'
            )
        try:
            await self._network.await_policies(sandbox.uid, sandbox.address)
        except NetworkError as e:
            raise ShimError(f'pod network: {e}') from e
        forked = await self._zygote.fork(sandbox, own_pids=own_pids)
        self._network.add(sandbox.uid, sandbox.address)
        return forked

    def spec_of(self, handle: Handle) -> dict[str, Any]:
        return {'network': self._network.settings(handle.address)} if handle.own_network else {}

    async def adopt(self, handle: Handle) -> None:
        if handle.own_network:
            self._network.add(handle.uid, handle.address)

    async def leave(self, handle: Handle) -> None:
        self.release(handle)

    def release(self, handle: Handle) -> None:
        self._network.pods.discard(handle.uid)

    async def connect(self, handle: Handle, port: int, client: str) -> socket.socket:
        if client == LOCALHOST:
            return await self._network.connect_inside(handle.address, port)
        return await self._network.connect(handle.address, port, client=client)

    async def listen(self, handle: Handle, port: int) -> socket.socket:
        return self._network.listen(handle.address, port)

    async def close(self) -> None:
        """Do nothing: the zygote is the driver's."""
