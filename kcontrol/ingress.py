"""Runs the ingress proxy (`python -m kingress`) as child processes while an Ingress or a Gateway exists.

Every manager does this, whether it leads or not, so traffic does not depend on an election.
"""

import asyncio
import signal
import socket
from functools import partial
from typing import NoReturn

import structlog

from kclient.api import Client
from kclient.catchup import answer_questions
from kclient.informer import InformerSet, strip_managed_fields
from kcontrol.config import ControlConfig
from kcontrol.figures import INGRESS_PING_S, Figures
from kcore import own_code
from kcore.backoff import Backoff
from kcore.contracts import catchup
from kcore.contracts.ingress import GATEWAYS, INGRESSES
from kcore.env import Env, Process
from kcore.hangs import kill_when_silent
from kcore.log import LOG_DESCRIPTOR
from kcore.meta.objects import Obj
from kcore.tasks import first, start_restarting

log = structlog.get_logger('kcontrol.ingress')

LINGER_S = 60.0
"""How long the proxy keeps running after the last Ingress or Gateway is gone.

It cleans up meanwhile, and the next object often follows soon.
"""
STABLE_S = 10.0
STOP_S = 4.0
SILENT_S = 30.0
"""A proxy that is silent for this long is killed.

The kernel would keep giving a hung proxy a share of the connections.
"""


class Proxies:
    def __init__(self, client: Client, env: Env, config: ControlConfig, figures: Figures) -> None:
        self._env = env
        self._figures = figures
        self._config = config
        self._client = client.of_component(catchup.component(catchup.MANAGER, config.identity))
        self._client.progress.dependencies = self._wanted
        self._informers = InformerSet(self._client, transform=strip_managed_fields)
        self._used = asyncio.Event()
        self._unused = asyncio.Event()
        for resource in (INGRESSES, GATEWAYS):
            self._informers.get(resource, metadata_only=True).on_change(self._count)

    def _wanted(self) -> list[str]:
        """The component names of the proxies that should run."""
        numbers = range(1, self._config.ingress_processes + 1) if self._used.is_set() else ()
        return [catchup.component(catchup.INGRESS, self._identity(number)) for number in numbers]

    def _identity(self, number: int) -> str:
        return f'{self._config.identity}-{number}'

    def _count(self, old: Obj | None, new: Obj | None) -> None:
        used = any(len(informer.store) for informer in self._informers)
        (self._used if used else self._unused).set()
        (self._unused if used else self._used).clear()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            self._informers.start(group)
            start_restarting(group, 'progress', partial(answer_questions, self._client), self._env)
            for number in range(1, self._config.ingress_processes + 1):
                start_restarting(group, 'ingress proxy', partial(self._on_demand, number), self._env)

    async def _on_demand(self, number: int) -> NoReturn:
        while True:
            await self._used.wait()
            await first(self._keep_running(number), self._until_unused())

    async def _until_unused(self) -> None:
        while True:
            await self._unused.wait()
            try:
                await asyncio.wait_for(self._used.wait(), LINGER_S)
            except TimeoutError:
                return

    async def _keep_running(self, number: int) -> NoReturn:
        backoff = Backoff(0.1, 10.0, self._env.rng)
        clock = self._env.clock
        while True:
            began = clock.monotonic()
            log.warning('ingress proxy ended', code=await self._run_once(number))
            if clock.monotonic() - began > STABLE_S:
                backoff.reset()
            await asyncio.sleep(backoff.next())

    async def _run_once(self, number: int) -> int:
        """Run one proxy process until it ends.

        It echoes its standard input and exits when that closes, so also if this process is killed.
        """
        config = self._config
        assert config.ingress_kubeconfig is not None
        command = own_code.command(
            'kingress',
            *('--kubeconfig', str(config.ingress_kubeconfig.absolute())),
            *('--identity', self._identity(number)),
            *('--log-level', config.log_level),
            '--supervised',
            *('--cluster-domain', config.cluster_domain),
            *('--private-ranges', ','.join(config.private_ranges)),
            *('--load-balancer-cidr', config.load_balancer_cidr),
            *('--localhost-port', str(config.ingress_localhost_port)),
            *(('--policy-dir', str(config.policy_dir.absolute())) if config.policy_dir else ()),
            *(('--gap-dir', str(config.gap_dir.absolute() / f'ingress-{number}')) if config.gap_dir else ()),
        )
        ours, theirs = socket.socketpair()
        with ours, theirs:
            spawn = self._env.processes.spawn
            child = await spawn(command, stdin=theirs.fileno(), stderr=LOG_DESCRIPTOR.get())
            try:
                await first(child.wait(), self._watch(child, ours, number))
                return await child.wait()
            except asyncio.CancelledError:
                child.signal(signal.SIGTERM)
                try:
                    await asyncio.wait_for(child.wait(), STOP_S)
                except TimeoutError:
                    child.signal(signal.SIGKILL)
                    await child.wait()
                raise

    async def _watch(self, child: Process, line: socket.socket, number: int) -> None:
        """Ping a proxy. It has no port for metrics, so the time of its answers is exported here."""

        def answered(took_s: float) -> None:
            self._figures.observe(INGRESS_PING_S, took_s, str(number))

        if await kill_when_silent(child, line, SILENT_S, answered):
            log.warning('ingress proxy hangs')
