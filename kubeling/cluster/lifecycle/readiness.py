"""`kctl cluster up`: wait until each component of a new cluster reports that it is ready.

The store, the API server and the managers report on a pipe, nodes through a watch. Meanwhile the logs are searched for
exceptions, because a component that fails at each request neither ends nor reports anything.
"""

import asyncio
import os
import re
import sys
from collections import Counter
from contextlib import closing
from typing import NoReturn

from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore.contracts.simulation import REAL_NODES, SIMULATED
from kcore.counts import counted
from kcore.env import Env
from kcore.meta.gvk import NAMESPACES, NODES, SERVICEACCOUNTS
from kcore.tasks import causes, start
from kubeling.cluster.errors import ClusterError, LeftRunning
from kubeling.cluster.lifecycle.registry import announce
from kubeling.cluster.lifecycle.simulated import delete_surplus
from kubeling.cluster.lifecycle.surplus import surplus_warnings
from kubeling.cluster.reports import admission
from kubeling.cluster.reports.capabilities import tables
from kubeling.cluster.reports.crashes import Crashes
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.reports.waiting import START_TIMEOUT_S, STORE_START_S, UPSTREAM_START_S, Watcher, holds
from kubeling.cluster.settings.components import all_components, name_of
from kubeling.cluster.settings.layout import API_SERVER, CONTROLLER_MANAGER, PROGRAMS, SCHEDULER, Layout, Role

LOOK_S = 0.25
"""The time between two looks at the logs."""
REFUSALS_S = 10.0
"""A start that takes longer is checked for refused writes, at this interval."""
TRIED_UPSTREAM = ('1.33', '1.34')
"""The releases of upstream's control plane that have run with our store and nodes; see docs/test/upstream.md."""
PROGRAM_DEATHS_MAX = 4
"""How often one of upstream's programs may end before the start is given up. Their last lines have no fixed form."""
_REFUSED_FLAG = re.compile(r'--|Error: |E\d{4} .*"command failed"')
"""How the last line of a component begins if it has refused its flags: of one of ours, or of upstream's."""


class Reports:
    """The supervisor's reports, read from its pipe: which components are ready, which died."""

    def __init__(self, fd: int) -> None:
        self._ready: set[str] = set()
        self._trouble: dict[str, str] = {}
        self._deaths = Counter[str]()
        self._damaged: set[str] = set()
        """The components whose latest end was due to damaged data."""
        self._refusal = ''
        self._ended = False
        self._changed = asyncio.Condition()
        self._fd = fd
        self._rest = b''

    async def read(self) -> None:
        """Read reports until the supervisor ends, which is a failure while `up` waits."""
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader()
        pipe, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(self._fd, 'rb'))
        with closing(pipe):
            await self._follow(reader)

    async def _follow(self, reader: asyncio.StreamReader) -> None:
        while line := await reader.readline():
            what, name, *detail = line.decode().strip().split(' ', 2)
            async with self._changed:
                if what == 'ready':
                    self._ready.add(name)
                    self._trouble.pop(name, None)
                    self._damaged.discard(name)
                elif what == 'died':
                    self._deaths[name] += 1
                    self._trouble[name] = ''.join(detail).removeprefix(f'{name}: ')  # as `Config.load` prints it
                    self._damaged.discard(name)
                elif what == 'damaged':
                    self._damaged.add(name)
                elif what in ('refused', 'ends'):
                    self._refusal = ''.join(detail)
                self._changed.notify_all()
        async with self._changed:
            self._ended = True
            self._changed.notify_all()

    async def until_ready(self, names: set[str], need: int) -> None:
        """Wait until `need` of `names` are ready.

        Raises ClusterError when the supervisor ended, all refuse a flag, too many have damaged data, or one of
        upstream's programs keeps ending.
        """

        def hopeless() -> bool:
            programs = [name for name in names - self._ready if name.startswith(PROGRAMS)]
            if any(self._deaths[name] >= PROGRAM_DEATHS_MAX for name in programs):
                return True
            troubles = [self._trouble.get(name, '') for name in names]
            damaged = len(names & self._damaged)
            return self._ended or damaged > len(names) - need or all(map(_REFUSED_FLAG.match, troubles))

        async with self._changed:
            await self._changed.wait_for(lambda: hopeless() or len(names & self._ready) >= need)
            if hopeless():
                raise ClusterError('the components cannot start')

    def is_ready(self, name: str) -> bool:
        return name in self._ready

    def has_api_server(self) -> bool:
        return self.is_ready(name_of('api', 1)) or self.is_ready(name_of(API_SERVER, 1))

    def warnings(self) -> list[str]:
        """A line for each component that died and has not come back; the cluster works without it."""
        return [f'! {name}: {what}' for name, what in self._trouble.items()]

    def trouble(self, names: set[str]) -> str:
        """Say why the start is stuck: a refusal, else which components died of what, else which are not ready."""
        if self._refusal:
            return self._refusal
        unready = dict.fromkeys(sorted(names - self._ready), 'not ready yet')
        return '; '.join(f'{n}: {what}' for n, what in (self._trouble or unready).items())


async def up(layout: Layout, reports_fd: int, env: Env, progress: Progress) -> None:
    """Wait until the cluster is up. Raises ClusterError that says what did not come up and which log tells why.

    If admission or a full store refuses the components' writes, the error is LeftRunning.
    """
    reports = Reports(reports_fd)
    refusals = Refusals(layout, env, progress)
    try:
        async with asyncio.TaskGroup() as group:
            observers = [
                start(group, 'reports', reports.read()),
                start(group, 'crashes', _report_crashes(layout, reports, env, progress)),
                start(group, 'refusals', refusals.follow(reports)),
            ]
            await _components(layout, reports, env, progress)
            async with _client(layout, env) as client:
                await _objects(layout, client, env, progress)
                await refusals.check(client)  # a manager reports that it is ready before it has its Lease
                for warning in await surplus_warnings(layout, client, env):
                    progress.say(f'! {warning}')
            for task in observers:
                task.cancel()
    except ExceptionGroup as errors:
        failure = causes(errors)[0]
        if isinstance(failure, LeftRunning):
            raise failure from None
        if reports.has_api_server():  # a write of `up` itself may have failed before the first look
            await refusals.check_space()
        if refusals.current or (refusals.shortages and reports.has_api_server()):
            raise LeftRunning(
                'the cluster is not ready, because the writes named above are refused. It keeps running, and '
                f'becomes ready once they are admitted. Use it with KUBECONFIG={layout.kubeconfig}'
            ) from errors
        raise
    for line in reports.warnings():
        progress.say(line)


def _client(layout: Layout, env: Env) -> Client:
    return Client(load(layout.kubeconfig, env), env, user_agent='kctl')


class Refusals:
    """Prints what admission or a full store refuses during a start.

    The start goes on, since a webhook's pod may still come up, and a compaction may make room.
    """

    def __init__(self, layout: Layout, env: Env, progress: Progress) -> None:
        self._layout = layout
        self._env = env
        self._progress = progress
        self.current: list[str] = []
        """What admission refuses."""
        self.shortages: list[str] = []

    async def follow(self, reports: Reports) -> NoReturn:
        while True:
            await asyncio.sleep(REFUSALS_S)
            await self.check_space()
            if reports.has_api_server():  # until then, the roles of the components may be missing
                async with _client(self._layout, self._env) as client:
                    await self.check(client, always=True)

    async def check(self, client: Client, *, always: bool = False) -> None:
        found = await admission.refusals(client, admission.nodes_of(self._layout), always=always)
        self._say_new(found, self.current)
        self.current = found

    async def check_space(self) -> None:
        from kubeling.cluster.reports import space  # noqa: PLC0415 — a start without trouble needs no store client

        found = await space.shortages(self._layout, self._env)
        self._say_new(found, self.shortages)
        self.shortages = found

    def _say_new(self, found: list[str], known: list[str]) -> None:
        for message in found:
            if message not in known:
                self._progress.say(f'! {message}')


async def _objects(layout: Layout, client: Client, env: Env, progress: Progress) -> None:
    await delete_surplus(client, layout.settings.simulated_nodes, progress)
    await announce(layout, client, env, progress.say)
    if 'controllers' in layout.settings.without:
        progress.say(f'Nodes become Ready when a controller gives them a podCIDR in {layout.cluster_cidr}.')
        return
    if layout.settings.nodes:
        await _real_nodes(layout, client, progress)
    if layout.settings.is_upstream:
        # Upstream's controllers start some time after their manager is healthy. Until then, pods are refused.
        await Watcher(client, progress).until('the default ServiceAccount', SERVICEACCOUNTS, bool, namespace='default')


async def _report_crashes(layout: Layout, reports: Reports, env: Env, progress: Progress) -> None:
    """Print each repeated exception of a component. Raises ClusterError if the API server cannot serve for one.

    Any other start goes on: one bad object may be the cause, and only a running cluster can delete it.
    """
    crashes = Crashes(layout.data / 'logs')
    api = name_of('api', 1)
    while True:
        await asyncio.sleep(LOOK_S)
        for crash in crashes.look():
            progress.say(f'! {crash}')
            if crash.startswith(f'{api}:') and reports.is_ready(api) and await _fails_a_request(layout, env):
                raise ClusterError(f'the API server fails at every request. {crash}; see {layout.log(api)}.')


async def _fails_a_request(layout: Layout, env: Env) -> bool:
    async with _client(layout, env) as client:
        try:
            await client.get(NAMESPACES, 'default')
        except ClientError:
            return True
    return False


async def _real_nodes(layout: Layout, client: Client, progress: Progress) -> None:
    names = {layout.node_name(n) for n in range(1, layout.settings.nodes + 1)}
    await Watcher(client, progress).until(
        f'{counted(layout.settings.nodes, "node")} Ready',
        NODES,
        lambda nodes: names <= {n['metadata']['name'] for n in nodes if holds(n, 'Ready')},
        hint=f'see {layout.log("node-1")}',
    )
    for table in tables((await client.list(NODES, label_selector=REAL_NODES)).items):
        progress.say(f'\n{table}\n')
    if layout.settings.simulated_nodes:
        progress.say(f'Only pods that tolerate the taint {SIMULATED} go to the simulated nodes.')


def _warn_if_untried(version: str) -> None:
    """Warn of a release that was never tested. A quiet start warns too, since it may explain a failure."""
    release = version.rpartition('.')[0]
    if release not in TRIED_UPSTREAM:
        tried = ' and '.join(TRIED_UPSTREAM)
        print(f"! Kubeling was never tested with upstream's programs of {release}, only of {tried}.", file=sys.stderr)


async def _components(layout: Layout, reports: Reports, env: Env, progress: Progress) -> None:
    majority = layout.settings.stores // 2 + 1
    simulated = layout.settings.simulated_nodes
    managers = f'manager without {" and ".join(layout.settings.without)}' if layout.settings.without else ''
    if layout.settings.is_upstream:
        managers = "Kubeling's controllers for volumes and networks"
        _warn_if_untried(layout.settings.upstream_version)
    url = layout.api_urls()[0]
    parts: tuple[tuple[Role, int, str], ...] = (
        ('store', majority, f'store with {counted(layout.settings.stores, "member")}'),
        ('api', layout.settings.apis, f'API server at {url}'),
        (API_SERVER, 1, f'{API_SERVER} {layout.settings.upstream_version} at {url}'),
        ('bridge', 1, "bridge to Kubeling's nodes"),
        (CONTROLLER_MANAGER, 1, CONTROLLER_MANAGER),
        (SCHEDULER, 1, SCHEDULER),
        # An agent is ready once its Node and pods are as they are now, not as an earlier life left them in the store.
        ('node', layout.settings.nodes, counted(layout.settings.nodes, 'node agent')),
        ('manager', 1, managers or 'controller manager and scheduler'),
        ('simulator', layout.simulators, counted(simulated, 'simulated node')),
        ('registry', 1, f'registry at {layout.registry_host}'),
    )
    longer_s = {'store': STORE_START_S, API_SERVER: UPSTREAM_START_S, 'simulator': START_TIMEOUT_S * layout.simulators}
    for role, need, what in parts:
        names = {component.name for component in all_components(layout) if component.role == role}
        if not names:
            continue
        timeout_s = longer_s.get(role, START_TIMEOUT_S)
        try:
            await progress.wait(what, reports.until_ready(names, need), timeout_s=timeout_s)
        except (TimeoutError, ClusterError) as e:
            raise ClusterError(f'{reports.trouble(names)}; see {layout.data / "logs"}.') from e
        if role in {'api', API_SERVER}:  # now, because a broken policy may keep the others from getting ready
            await _name_broken(layout, env, progress)


async def _name_broken(layout: Layout, env: Env, progress: Progress) -> None:
    from kubeling.cluster.reports import broken  # noqa: PLC0415 — or each component would inherit it

    async with _client(layout, env) as client:
        for line in await broken.at_start(client, layout.settings.cluster_domain):
            progress.say(line)
