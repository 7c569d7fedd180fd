"""Plays cases on one control plane.

All cases make one step together, and are described once none of them changes any more. No kubelet runs: a pod changes
only by a step, so a rollout stands still at each of its stages.
"""

import asyncio
import contextlib
import json
from collections import deque
from collections.abc import Awaitable, Iterator, Sequence
from datetime import timedelta

from kclient.api import Client
from kclient.errors import ApiError, NotFound
from kclient.model import Propagation
from kcontrol.controllers.daemonset.placement import node_of
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, deleting, finalizers_of, get_path, is_pod_finished, name_of
from kcore.meta.times import format_time
from tests.lab.upstream import SetupError
from tests.twin.generated.steps import DAEMON_SET, NODE, Case
from tests.twin.generated.summary import KINDS, line
from tests.twin.scenarios.kubelet import Kubelet
from tests.twin.scenarios.play import Play, Side
from tests.twin.scenarios.stage import AT_ONCE, node_names, running

Run = list[list[str]]
"""The lines that describe a case after each of its steps."""
EVICTION_S = 3.0
"""Ends an eviction that is answered with `Retry-After`, which the client would repeat for a minute."""
QUIET_LOOKS = 3
LOOKS_MAX = 60
"""A step fails if the control plane still changes after so many looks."""


class _EarlierKubelet(Kubelet):
    """Dates its reports an hour back, so that no Job waits for a back-off. All have one time, so none is older."""

    def __init__(self, client: Client) -> None:
        super().__init__(client)
        self._time = format_time(client.env.clock.wall() - timedelta(hours=1))

    def now(self) -> str:
        return self._time


class Player:
    """One case on one control plane. A step names a pod or a node by its place in the order of their descriptions."""

    def __init__(self, side: Side, case: Case, number: int) -> None:
        self._case = case
        namespace = f'case-{number:05}'
        nodes = node_names(namespace) if DAEMON_SET in case.steps[0] else []
        self._play = Play(side, namespace, nodes, look=lambda: asyncio.sleep(0))
        self._kubelet = _EarlierKubelet(side.client)
        self._refusals: list[str] = []
        self._described: list[Obj] = []
        self._lines: list[str] = []

    async def prepare(self) -> None:
        play = self._play
        await play.create(f'Namespace/{play.namespace}')
        for name in play.nodes:
            await self._kubelet.register(name, play.namespace)
            await play.patch(f'Node/{name}', spec={'taints': None})
        await play.count('ServiceAccount', 1)

    async def step(self, number: int) -> None:
        if number >= len(self._case.steps):
            return
        method, *arguments = json.loads(json.dumps(self._case.steps[number]).replace('NS', self._play.namespace))
        self._refusals = []
        self._kubelet = _EarlierKubelet(self._play.client)
        try:
            await getattr(self, method)(*arguments)
        except ApiError as e:
            self._refusals = [f'Refused {e.code}']

    def describe(self) -> list[str]:
        objects = [obj for kind in KINDS for obj in self._play.all(kind)]
        if objects != self._described:
            self._described = objects
            self._lines = sorted(line(self._play, obj) for obj in objects)
        return [*self._lines, *self._refusals]

    # --- the steps

    async def create(self, target: str, fields: Obj) -> None:
        await self._play.create(target, **_without_nulls(fields))

    async def patch(self, target: str, change: Obj) -> None:
        await self._play.patch(target, **change)

    async def delete(self, target: str, propagation: Propagation = 'Background') -> None:
        await self._play.delete(target, propagation)

    async def advance(self) -> None:
        """Let each terminating pod end, and each pending one start."""
        for pod in self._pods():
            with contextlib.suppress(NotFound):  # a controller has answered the change of an earlier pod
                if deleting(pod):
                    await self._remove(pod)
                elif pod['status']['phase'] == 'Pending':
                    await self._kubelet.report(pod, ready=pod['spec']['containers'][0]['image'] != 'bad')

    async def pod(self, index: int, fate: str) -> None:
        pods = [pod for pod in self._pods() if not is_pod_finished(pod) and not deleting(pod)]
        if not pods:
            return
        pod = pods[index % len(pods)]
        if fate in {'evict', 'delete'} and finalizers_of(pod):  # a Job's back-off then counts from this earlier time
            await self._kubelet.report(pod, ready=False)
        match fate:
            case 'evict':
                await self._evict(pod)
            case 'delete':
                await self.delete(f'Pod/{name_of(pod)}')
            case 'remove':
                await self._remove(pod)
            case 'relabel':
                await self.patch(f'Pod/{name_of(pod)}', {'metadata': {'labels': {'app': None}}})
            case _:
                await self._kubelet.report(pod, ready=fate == 'ready', exit_code={'fail': 1, 'succeed': 0}.get(fate))

    async def node(self, index: int, change: Obj) -> None:
        """Change a node, and wake the DaemonSet. Upstream's controller overlooks a change that moves no pod."""
        node = sorted(self._play.all('Node'), key=lambda node: line(self._play, node))[index]
        changed = await self._play.patch(f'Node/{name_of(node)}', **change)
        await asyncio.sleep(1)  # nothing shows when the controller's cache has the node
        await self.patch(DAEMON_SET, {'metadata': {'labels': {'woken': changed['metadata']['resourceVersion']}}})

    async def make_due(self, target: str, days_ago: int) -> None:
        """Give a CronJob a schedule with one missed time, for which it starts a Job at once."""
        day = self._play.now() - timedelta(days=days_ago)
        if not get_path(self._play.get(target), 'status.lastScheduleTime'):
            await self._play.patch(target, 'status', status={'lastScheduleTime': format_time(day - timedelta(days=2))})
        await self._play.patch(target, spec={'schedule': f'0 0 {day.day} {day.month} *', 'suspend': True})
        await self._play.patch(target, spec={'suspend': False})

    def _pods(self) -> list[Obj]:
        play = self._play
        nodes = {name_of(node): line(play, node) for node in play.all('Node')}
        placed = (pod for pod in play.all('Pod') if pod['spec'].get('nodeName'))
        return sorted(
            placed, key=lambda pod: (line(play, pod), nodes.get(node_of(pod), ''), pod['metadata']['creationTimestamp'])
        )

    async def _evict(self, pod: Obj) -> None:
        named = {'name': name_of(pod), 'namespace': self._play.namespace}
        eviction = {'apiVersion': 'policy/v1', 'kind': 'Eviction', 'metadata': named}
        try:
            async with asyncio.timeout(EVICTION_S):
                await self._play.client.create(PODS, eviction, subresource='eviction')
        except TimeoutError:
            self._refusals = ['Postponed']

    async def _remove(self, pod: Obj) -> None:
        if finalizers_of(pod) and not is_pod_finished(pod):
            await self._kubelet.report(pod, exit_code=143)
        await self._play.delete(f'Pod/{name_of(pod)}', grace_s=0)


def _without_nulls(fields: Obj) -> Obj:
    return {k: _without_nulls(v) if isinstance(v, dict) else v for k, v in fields.items() if v is not None}


async def play(client: Client, cases: Sequence[Case], quiet_s: float) -> list[Run]:
    """Play the cases on a new control plane. A step is over when no description has changed for `quiet_s`."""
    side = Side(client)
    side.informers = {kind: side.informers[kind] for kind in (*KINDS, 'Namespace', 'ServiceAccount')}
    players = [Player(side, case, number) for number, case in enumerate(cases)]
    looks = []
    async with running([side]):
        await _EarlierKubelet(client).register(NODE, 'shared')
        await _limited(player.prepare() for player in players)
        for number in range(max(len(case.steps) for case in cases)):
            await _limited(player.step(number) for player in players)
            looks.append(await _settled(players, quiet_s))
    return [[look[at] for look in looks[: len(case.steps)]] for at, case in enumerate(cases)]


async def _limited(calls: Iterator[Awaitable[None]]) -> None:
    async def work() -> None:
        for call in calls:
            await call

    await asyncio.gather(*(work() for _ in range(AT_ONCE)))


async def _settled(players: Sequence[Player], quiet_s: float) -> list[list[str]]:
    recent: deque[list[list[str]]] = deque(maxlen=QUIET_LOOKS + 1)
    for _ in range(LOOKS_MAX):
        recent.append([player.describe() for player in players])
        if recent.count(recent[-1]) > QUIET_LOOKS:
            return recent[-1]
        await asyncio.sleep(quiet_s / QUIET_LOOKS)
    restless = [new for old, new in zip(recent[0], recent[-1], strict=True) if old != new]
    raise SetupError(f'the control plane does not come to rest: {restless[:1]}')
