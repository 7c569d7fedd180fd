"""The sources of one explanation: the cluster's objects, and what the node agents know about a pod."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import orjson

from kapi.history.changes import Ref
from kapi.history.reader import Reader
from kapi.usage.figures import Unreachable
from kcore.contracts.peers import Group
from kcore.logql.fields import plain
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, name_of, namespace_of, spec_of

LINES_MAX = 10
"""The most log lines of a container that an explanation quotes."""
LINE_CHARS_MAX = 500
"""The length limit of each quoted log line."""
QUESTIONS_MAX = 10
"""The most requests to node agents for one explanation."""
ANSWER_S = 2.0
"""The timeout of a request to a node agent. After one timeout, no further request is sent."""

Agents = Callable[[str, str, Mapping[str, str]], Awaitable[bytes | None]]
"""Sends a GET with a path and parameters to a node's agent.

Gives None if the agent has no such thing. Raises Unreachable.
"""
Sockets = list[tuple[str, int]]
"""The addresses and TCP ports on which a pod listens."""


class Inquiry(Reader):
    def __init__(self, agents: Agents, *sources: Any, private: bool, in_container: bool) -> None:
        """Set up the sources of one explanation. `sources` are the arguments of `Reader`."""
        super().__init__(*sources)
        self.private = private
        """Whether the cluster has `--pod-network private`."""
        self.in_container = in_container
        """Whether the cluster has `--in docker` or `--in podman`."""
        self.notes: list[str] = []
        """Why the explanation may be incomplete."""
        self.empty_peers: dict[Group, str] = {}
        """For each examined peer of a NetworkPolicy, why it matches nothing. Empty if it may match."""
        self._agents = agents
        self._questions_left = QUESTIONS_MAX
        self._answers: dict[str, bytes | None] = {}

    async def output(self, pod: Obj, container: str, *, previous: bool = False) -> list[str] | None:
        """The last lines of a container's log. None if they are unknown."""
        params = {'tailLines': str(LINES_MAX), 'previous': str(previous).lower()}
        text = await self._ask(pod, f'/containerLogs/{namespace_of(pod)}/{name_of(pod)}/{container}', params)
        if text is None:
            return None
        lines = [line.rstrip() for line in plain(text).decode(errors='replace').rstrip().splitlines()[-LINES_MAX:]]
        return [line if len(line) <= LINE_CHARS_MAX else f'{line[:LINE_CHARS_MAX]}…' for line in lines]

    async def sockets(self, pod: Obj) -> Sockets | None:
        """The sockets on which a pod listens; None if they are unknown, as for a pod on the machine's network."""
        text = await self._ask(pod, f'/sockets/{namespace_of(pod)}/{name_of(pod)}', {})
        return [(address, port) for address, port in orjson.loads(text)] if text else None

    async def _ask(self, pod: Obj, path: str, params: Mapping[str, str]) -> bytes | None:
        """Ask a pod's agent. Every such answer needs the right to read the pod's log."""
        node = spec_of(pod).get('nodeName')
        key = f'{path} {params}'
        if not await self.allowed(Ref.of(PODS, pod), 'log'):
            self.denied['get pods/log'] = None
        elif node and key not in self._answers and self._questions_left > 0:
            self._questions_left -= 1
            try:
                async with asyncio.timeout(ANSWER_S):
                    self._answers[key] = await self._agents(node, path, params)
            except TimeoutError, Unreachable:
                self._questions_left = 0
                self.notes.append(f'The output of containers may be missing, because node {node} did not answer.')
        return self._answers.get(key)
