"""The controller manager process: leadership, controllers, scheduler, health.

Controllers and scheduler are two leaders by two Leases, so that they may live on different machines. Each builds its
caches when it gains the lease and drops everything when it loses it; its writes pass `LeaderElector.check` first.
"""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

import structlog

from kclient.api import Client
from kclient.discovery import discover
from kclient.election import LeaderElector
from kclient.errors import ClientError, Deposed
from kclient.following import run_with_release
from kclient.kubeconfig import load
from kclient.shared_events import share_events
from kcontrol.config import ControlConfig
from kcontrol.controller import Controller, Loop
from kcontrol.controllers import CONTROLLERS
from kcontrol.health import serve_health
from kcontrol.ingress import Proxies
from kcontrol.metrics import Metrics
from kcontrol.runner import Runner, served_only
from kcontrol.scheduler.cycle import CONCURRENT_WRITES_MAX, HANGING_WRITES_MAX, run_scheduler
from kcontrol.scheduler.framework import Policy
from kcontrol.scheduler.plugins import DEFAULT_POLICY
from kcore.ages import ClockMark
from kcore.backoff import Backoff
from kcore.contracts import catchup
from kcore.env import Env
from kcore.meta.gvk import NODES, PODS
from kcore.process import Ready
from kcore.tasks import start_essential

log = structlog.get_logger('kcontrol.manager')

LEASE_NAMESPACE = 'kube-system'
MANAGER_LEASE = 'kube-controller-manager'
ADD_ONS_LEASE = 'kubeling-controllers'
SCHEDULER_LEASE = 'kube-scheduler'
CLOCK_STEPPED = 'the clock has stepped'
BLIND_S_MAX = 20.0
"""A leader steps down when it could not watch pods or nodes for so long, although it renews its Lease.

Other resources do not count. One that is broken for everybody would stop the controllers of all the others.
"""


class UnknownController(ValueError):
    """--controllers names something that does not exist."""


async def run(config: ControlConfig, env: Env, ready: Ready) -> None:
    """Serve until cancelled. `ready` means: competing for leadership and answering /healthz.

    Raises ConfigError (kubeconfig), BadSetting, UnknownController.
    """
    chosen = choose_controllers(config, CONTROLLERS)
    client_config = load(config.kubeconfig, env)
    scheduler_config = load(config.scheduler_kubeconfig, env) if config.scheduler_kubeconfig else client_config
    manager = Manager(config, env)
    seen = manager.metrics.requested
    agent = f'kubeling-{{}}/{config.identity}'
    async with (
        Client(client_config, env, user_agent=agent.format('controller-manager'), observe=seen) as client,
        Client(scheduler_config, env, user_agent=agent.format('scheduler'), observe=seen) as scheduler_client,
        asyncio.TaskGroup() as group,
    ):
        share_events(PODS, client, scheduler_client)
        manager.metrics.release = client.release
        if config.http is not None:
            await serve_health(group, config.http, env, manager)
        if chosen:
            start_essential(group, 'controllers', manager.lead_controllers(client, chosen))
        if config.scheduler:
            start_essential(group, 'scheduler', manager.lead_scheduler(scheduler_client))
        if config.ingress_kubeconfig and config.ingress_processes:
            start_essential(group, 'ingress proxies', Proxies(client, env, config, manager.metrics.figures).run())
        ready()


def choose_controllers(config: ControlConfig, known: Sequence[Controller | Loop]) -> list[Controller | Loop]:
    """The controllers that --controllers asks for. Raises UnknownController."""
    names = {declared.name for declared in known}
    for asked in config.controllers:
        if asked.removeprefix('-') not in names | {'*'}:
            raise UnknownController(
                f'--controllers: there is no controller {asked!r}; known: {", ".join(sorted(names))}'
            )
    return [declared for declared in known if config.wants(declared.name)]


def scheduler_policy(config: ControlConfig, env: Env) -> Policy:
    """The scheduler's settings from its configuration file, or else the defaults. Raises BadSetting."""
    if config.scheduler_config is None:
        return DEFAULT_POLICY
    from kcontrol.scheduler.config.file import read_policy  # noqa: PLC0415 — its models take long to build

    return read_policy(config.scheduler_config, env)


def _blindness(client: Client, limit_s: float = BLIND_S_MAX) -> str:
    """Why a leader with this client cannot see its work; empty if it can, or could within `limit_s`."""
    now = client.env.clock.monotonic()
    for resource in (PODS, NODES):
        if now - client.failing_since.get(resource, now) > limit_s:
            return f'it could not watch {resource.plural} for {limit_s:g} s'
    return ''


class Manager:
    """Competes for the two leaderships, and runs the controllers or the scheduler while it holds one."""

    def __init__(self, config: ControlConfig, env: Env) -> None:
        self._config = config
        self._env = env
        self._policy = scheduler_policy(config, env)
        self.metrics = Metrics()
        self.electors: dict[str, LeaderElector] = {}
        self._clients: dict[str, Client] = {}
        """The client of each Lease's work."""
        self.runner: Runner | None = None

    def stuck(self) -> dict[str, bool]:
        """For each controller that runs here, whether it hangs. Empty while another process leads."""
        return self.runner.stuck() if self.runner is not None else {}

    async def lead_controllers(self, client: Client, chosen: Sequence[Controller | Loop]) -> None:
        lease = ADD_ONS_LEASE if self._config.beside_upstream else MANAGER_LEASE
        elector = self._elector(client, lease)
        # The controllers' timers are wrong after a step of the clock, and the clock itself may be. So a step ends the
        # term. The next leader, which is on another machine if there is one, looks at every object anew.
        mark = ClockMark(self._env.clock)

        def check() -> float:
            if mark.step_s():
                raise Deposed(CLOCK_STEPPED)
            return elector.check()

        def step_down_reason() -> str:
            return CLOCK_STEPPED if mark.step_s() else _blindness(client) or self._stuck_controllers()

        guarded = client.guarded(check)

        async def lead() -> None:
            mark.reset()
            served = await self._served(client, chosen)
            own = guarded.of_component(catchup.CONTROLLERS)
            self.runner = Runner(own, self._env, self._config, served, metrics=self.metrics)
            try:
                await self.runner.run()
            finally:
                self.runner = None

        await self._compete(lease, client, lead, step_down_reason)

    async def lead_scheduler(self, client: Client) -> None:
        elector = self._elector(client, SCHEDULER_LEASE)
        guarded = client.guarded(elector.check).lane('scheduler', CONCURRENT_WRITES_MAX, connections=HANGING_WRITES_MAX)

        async def lead() -> None:
            await run_scheduler(
                guarded, self._env, policy=self._policy, metrics=self.metrics, host=self._config.identity
            )

        await self._compete(SCHEDULER_LEASE, client, lead, lambda: _blindness(client))

    def _stuck_controllers(self) -> str:
        return ', '.join(f'the {name} controller hangs' for name, hangs in self.stuck().items() if hangs)

    def _elector(self, client: Client, lease: str) -> LeaderElector:
        elector = LeaderElector(
            client, self._env, lease, LEASE_NAMESPACE, self._config.identity, timing=self._config.timing()
        )
        elector.may_compete = self._may_compete
        self.electors[lease] = elector
        self._clients[lease] = client
        return elector

    def _may_compete(self) -> bool:
        """Whether this manager may take a Lease. What makes it give up one would hinder it under the other too."""
        for lease, elector in self.electors.items():
            will_step_down = elector.leading and _blindness(self._clients[lease], BLIND_S_MAX / 2)
            if will_step_down or elector.is_abstaining:
                return False
        return True

    async def _compete(
        self,
        lease: str,
        client: Client,
        lead: Callable[[], Coroutine[Any, Any, None]],
        step_down_reason: Callable[[], str],
    ) -> None:
        gauge = self.metrics.leader.labels(lease)
        gauge.set(0)

        async def term() -> None:
            client.failing_since.clear()  # the informers of an earlier term are gone
            gauge.set(1)
            try:
                await run_with_release(client, lead)
            finally:
                gauge.set(0)

        await self.electors[lease].run(term, step_down_reason=step_down_reason)

    async def _served(self, client: Client, chosen: Sequence[Controller | Loop]) -> list[Controller | Loop]:
        """Wait for discovery, and return the controllers whose kinds the server has.

        An informer of an unknown kind would never sync.
        """
        backoff = Backoff(0.1, 5.0, self._env.rng)
        while True:
            try:
                found = await discover(client)
                break
            except ClientError as e:
                log.warning('discovery failed', err=str(e))
                await asyncio.sleep(backoff.next())
        return served_only(chosen, found)
