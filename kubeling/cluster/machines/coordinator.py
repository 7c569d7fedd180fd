"""The coordinator keeps one machine in step with its cluster.

It follows the roster, runs the balancer over the API servers, renews the machine's certificates and installs rotated
keys. On a server it also keeps that server's entry in the roster, and promotes learners while its store member leads.
"""

import asyncio
import contextlib
import socket
import zlib
from functools import partial
from pathlib import Path
from typing import NoReturn

import structlog

from kclient.api import Client
from kclient.errors import ClientError
from kclient.informer import Informer
from kcore.contracts.machines import NO_PODS_TAINT, ROLE_LABEL, UID_LABEL, taint_of
from kcore.env import Env
from kcore.env.net import BACKLOG
from kcore.meta.gvk import CONFIGMAPS, NODES
from kcore.meta.objects import annotations_of, labels_of
from kcore.process import Ready
from kcore.settings import Config, Field
from kcore.tasks import start, start_essential, start_restarting
from knode.agent.discovery import JoinError
from kstore.errors import StoreError
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import clocks, identity, outgrown, programs, registry, retirement, split, trust
from kubeling.cluster.machines.balancer import Balancer
from kubeling.cluster.machines.duties import AgentDuties, ServerDuties
from kubeling.cluster.machines.plan import api_client, load_machine
from kubeling.cluster.machines.roster import (
    KEYS_ANNOTATION,
    NAME,
    NAMESPACE,
    Roster,
    Survey,
    newest,
    usable_authority,
    verified,
)
from kubeling.cluster.settings.layout import MachineLayout

log = structlog.get_logger('kctl.coordinator')

PERIOD_S, RETRY_S = 5.0, 0.5
"""The interval between checks of the cluster, and the pause before a retry."""


class CoordinatorConfig(Config):
    """Run the coordinator of a machine of `kctl server` or `kctl agent`."""

    env_prefix = 'KCOORDINATOR_'

    data_dir: Path = Field(description='Data directory of the machine.')
    listener: int | None = Field(None, description='Descriptor of the listening socket of the balancer.')
    named: tuple[str, ...] = Field((), description='URLs to follow if no server of the saved roster answers.')


def listen(layout: MachineLayout, descriptor: int | None) -> socket.socket:
    """The balancer's socket. The supervisor keeps it open, so that no connection is refused during a restart."""
    if descriptor is not None:
        return socket.socket(fileno=descriptor)
    return socket.create_server(layout.address('coordinator', 1), backlog=BACKLOG)


async def run(config: CoordinatorConfig, env: Env, ready: Ready) -> None:
    """Serve until cancelled, or until the machine retires."""
    layout = load_machine(config.data_dir, env)
    balancer = Balancer(env)
    listener = listen(layout, config.listener)
    server = await asyncio.get_running_loop().create_server(balancer.connection, sock=listener, backlog=BACKLOG)
    with contextlib.closing(server):
        async with api_client(layout, env) as client:
            ready()
            await Coordinator(layout, client, balancer, config.named).run()


class Coordinator:
    def __init__(self, layout: MachineLayout, client: Client, balancer: Balancer, named: tuple[str, ...]) -> None:
        self._layout = layout
        self._client = client
        self._env = client.env
        self._balancer = balancer
        self._roster = Roster.load(layout, self._env)
        self._duties = (ServerDuties if layout.is_server else AgentDuties)(layout, client)
        self._changed = asyncio.Event()
        self._retired = asyncio.Event()
        self._silent: set[str] = set()
        """The URLs of the servers that did not answer the last survey."""
        self._unhealthy: set[str] = set()
        self._named = named
        self._tainted = not layout.is_server
        self._recorded = self._rivals = split.load(layout, self._env)
        self._unchallenged = self._env.clock.monotonic()
        """The last time at which no server of a later epoch was known, or a server of this machine's epoch answered."""
        self._info = Informer(client, CONFIGMAPS, namespace=NAMESPACE, field_selector=f'metadata.name={NAME}')
        self._node = Informer(client, NODES, field_selector=f'metadata.name={layout.machine}')
        for informer in (self._info, self._node):
            informer.on_change(lambda old, new: self._changed.set())

    async def run(self) -> None:
        self._balance()
        parts = {'roster': self._info.run, 'node': self._node.run, 'survey': self._survey, 'duties': self._work}
        parts['lockout'] = partial(trust.watch, self._layout, self._client)
        async with asyncio.TaskGroup() as group:
            tasks: list[asyncio.Task[None]] = [
                start_restarting(group, name, part, self._env) for name, part in parts.items()
            ]
            tasks.append(start_essential(group, 'balancer', self._balancer.run()))
            if self._layout.settings.stores:
                tasks.append(start(group, 'votes', self._retire_if_outgrown()))
            await self._retired.wait()
            for task in tasks:
                task.cancel()

    def _balance(self) -> None:
        """Update the balancer's servers. A server prefers its own API server, and agents spread over all of them."""
        roster = self._roster
        uid = self._layout.uid
        servers = [server for name, server in roster.servers.items() if name not in self._rivals]
        servers.sort(key=lambda s: (s.uid != uid, zlib.crc32(f'{uid}{s.uid}'.encode())))
        unhealthy = [roster.api(s) for s in servers if roster.url(s) in self._unhealthy]
        doubted = [roster.api(s) for s in servers if roster.url(s) in self._silent]
        self._balancer.update([roster.api(s) for s in servers], unhealthy, doubted)

    def _retire(self, why: str) -> None:
        log.warning('machine retires', err=why)
        retirement.record(self._layout, self._env, why)
        self._retired.set()

    async def _retire_if_outgrown(self) -> None:
        address = await outgrown.voter_elsewhere(self._layout, self._env)
        if address:
            self._retire(f'this disk is an old copy, from before the server at {address} had a vote in the store')

    def _learn(self, latest: Roster) -> None:
        if latest is self._roster:
            return
        why = retirement.verdict(self._layout, self._roster, latest)
        if why:
            self._retire(why)
            return
        log.info('roster changed', serial=latest.serial, servers=list(latest.servers))
        if latest.epoch != self._roster.epoch:
            self._rivals = set()
            self._record(set())
        latest.save(self._layout, self._env)
        if registry.node_flags(self._layout, latest) != registry.node_flags(self._layout, self._roster):
            programs.restart(self._layout, 'node-1', self._env)
        self._roster = latest
        self._balance()
        self._changed.set()

    async def _survey(self) -> NoReturn:
        """Poll all servers for their roster.

        This finds what a watch cannot: servers that hang or have another time, and a cluster that has gone on without
        this machine.
        """
        async with contextlib.aclosing(Survey(self._layout, self._env)) as survey:
            while True:
                authority = await usable_authority(self._roster, self._env)
                urls = self._roster.urls()
                answers = await survey.ask({*urls, *self._named}, authority)
                before = self._silent
                self._silent = set(urls) - answers.keys()
                self._unhealthy = before & self._silent  # twice in a row
                self._unhealthy |= clocks.skewed(survey.clock_offsets)
                self._judge(answers)
                clocks.record(self._layout, self._env, wrong=clocks.is_outvoted(survey.clock_offsets, len(urls)))
                await asyncio.sleep(RETRY_S if self._silent - before else PERIOD_S)

    def _judge(self, answers: split.Answers) -> None:
        known = self._roster
        now = self._env.clock.monotonic()
        self._rivals = split.rivals(known, answers, self._rivals)
        serves = split.serves(known, answers)
        if serves:
            self._named = ()
            self._record(self._rivals)
        if serves or not self._rivals:
            self._unchallenged = now
        self._balance()
        waited_s = now - self._unchallenged
        self._learn(split.choose(known, answers, named=self._named, recorded=bool(self._recorded), waited_s=waited_s))

    def _record(self, rivals: set[str]) -> None:
        for name in sorted(rivals - self._recorded):
            log.error('the cluster is split', err=split.alarm(name))
        if rivals != self._recorded:
            split.save(self._layout, self._env, rivals)
            self._recorded = rivals

    async def _work(self) -> NoReturn:
        while True:
            self._changed.clear()
            info = self._info.store.get(f'{NAMESPACE}/{NAME}') or {}
            published = verified(info.get('data') or {}, self._roster.authority)
            if published and published.epoch == self._roster.epoch:
                self._learn(newest(self._roster, published))
            try:
                if node := self._node.store.get(self._layout.machine):
                    await identity.defend(self._client, self._layout, node)
                settled = await self._duties.perform(self._roster, published=published == self._roster)
                await self._report()
                await self._apply_taints()
                programs.follow(self._layout, self._roster, self._env)
            except (ClientError, ClusterError, JoinError, StoreError) as e:
                log.warning('duties failed', err=str(e))
                settled = False
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PERIOD_S if settled else RETRY_S):
                    await self._changed.wait()

    async def _report(self) -> None:
        node = self._node.store.get(self._layout.machine)
        generation = self._duties.generation
        uid = self._layout.uid  # a machine that joins again with a new disk finds the Node of its predecessor
        if node and (annotations_of(node).get(KEYS_ANNOTATION), labels_of(node).get(UID_LABEL)) != (generation, uid):
            labels = {UID_LABEL: uid} | ({ROLE_LABEL: ''} if self._layout.is_server else {})
            patch = {'metadata': {'annotations': {KEYS_ANNOTATION: generation}, 'labels': labels}}
            await self._client.patch(NODES, self._layout.machine, patch)

    async def _apply_taints(self) -> None:
        """Apply a server's taints, once per start. A node agent may set taints only when it creates its Node."""
        if self._tainted or (node := self._node.store.get(self._layout.machine)) is None:
            return
        have = node['spec'].get('taints') or []
        wanted = [taint_of(text) for text in self._layout.node_taints]
        ours = {(taint['key'], taint['effect']) for taint in (*wanted, taint_of(NO_PODS_TAINT))}
        others = [taint for taint in have if (taint['key'], taint['effect']) not in ours]
        if wanted or others != have:
            await self._client.update(NODES, node | {'spec': node['spec'] | {'taints': others + wanted}})
        self._tainted = True
