"""`kctl cluster status` and `kill`: who runs, who leads, and a signal for any of them."""

import asyncio
import contextlib
import signal
from collections import Counter
from collections.abc import Sequence

import psutil

from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore import hangs
from kcore.columns import aligned
from kcore.contracts.simulation import REAL_NODES, node_name, nodes_of
from kcore.env import Env, aiohttp_internals
from kcore.meta.gvk import NODES
from kcore.meta.times import human_duration
from kstore.datadir import damage_note
from kubeling.cluster import release
from kubeling.cluster.directory import hints, supervisors
from kubeling.cluster.directory.backup_journal import Journal
from kubeling.cluster.directory.faults import FaultFiles
from kubeling.cluster.directory.processes import running_process
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.credentials import RENEW_BEFORE_DAYS
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports import admission, helpers, space
from kubeling.cluster.reports.capabilities import tables
from kubeling.cluster.reports.checks import check_all, local_parts
from kubeling.cluster.reports.health import Part
from kubeling.cluster.reports.roles import ASK_TIMEOUT_S, ROLES, STORE_LEADER, holder, holders, require_own_store
from kubeling.cluster.settings.components import SHARED_PROCESS, Component, all_components, name_of, title_of
from kubeling.cluster.settings.layout import Layout, host_and_port
from kubeling.gaps import GapReport

COLUMNS = ('NAME', 'STATE', 'PID', 'AGE', 'RSS', 'ADDRESS')
HELPER_COLUMNS = ('HELPER', 'STATE', 'PID', 'AGE', 'RSS', 'OF')


async def capabilities(layout: Layout, env: Env) -> list[str]:
    """Tables of what the nodes' machines give containers; none while the API server is away."""
    try:
        async with (
            asyncio.timeout(ASK_TIMEOUT_S),
            Client(load(layout.kubeconfig, env), env, user_agent='kctl') as client,
        ):
            return tables((await client.list(NODES, label_selector=REAL_NODES)).items)
    except ClientError, TimeoutError:
        return []


async def show(layout: Layout, env: Env) -> None:
    """Print one row a component, and what containers get."""
    held_by = await holders(layout, env)
    roles: dict[str | None, list[str]] = {held_by[STORE_LEADER]: ['leader']}
    for role, what in (('manager-leader', 'leads controllers'), ('scheduler-leader', 'leads scheduler')):
        roles.setdefault(held_by[role], []).append(what)
    for n in range(1, layout.simulators + 1):
        numbers = nodes_of(n, layout.settings.simulated_nodes)
        roles[name_of('simulator', n)] = [f'{node_name(numbers[0])} to {node_name(numbers[-1])}']
    rows = [
        (*row(layout, component, env), ', '.join(roles.get(component.name, []))) for component in all_components(layout)
    ]
    print(aligned([(*COLUMNS, 'ROLE'), *rows]))
    if layout.settings.single_process:
        print('The components share one process, and RSS is that of them all.')
    show_helpers(layout, env)
    for fault in FaultFiles(layout, env).sentences():
        print(f'! fault: {fault}')
    if supervisors.of(layout, env):
        await show_health(local_parts(layout), layout, env)
    show_damage(layout, env)
    show_release(layout, env)
    await show_etcd(layout, env)
    for table in await capabilities(layout, env):
        print(f'\n{table}')
    # The pods start anew with their supervisor, so an older gap may have been mended since.
    starts = [process.create_time() for process in supervisors.of(layout, env).values()]
    show_gaps(layout, env, since=min(starts, default=0.0))
    print()
    running = supervisors.of(layout, env)
    for name, process in running.items():
        title = 'The supervisor, which restarts these components,' if name == supervisors.SUPERVISOR else name
        print(f'{title} is process {process.pid}.')
    if not running:
        print(hints.stopped(layout))
    print(f'The logs are in {layout.data / "logs"}.')
    _, end = ClusterPlan(layout, env).certified()
    print(f'The certificates expire on {end:%Y-%m-%d}; a running cluster renews them {RENEW_BEFORE_DAYS} days before.')
    backups = Journal.load(layout, env).summary(env.clock.wall())
    if backups:
        print(backups)


def show_helpers(layout: Layout, env: Env) -> None:
    """Print a row for each helper process, but only a count of the pods' own, and a warning for each that hangs."""
    found = helpers.of(layout, env)
    rows = [(helper.kind, *_vitals(helper.process, env), helper.owner) for helper in found if not helper.pod]
    if rows:
        print(f'\n{aligned([HELPER_COLUMNS, *rows])}')
    counts = Counter(helper.kind for helper in found if helper.pod)
    if counts:
        print(f'The helpers of pods: {", ".join(f"{kind} ({count})" for kind, count in counts.items())}.')
    for helper in found:
        if helper.is_frozen:
            print(f'! {helper.warning()}')
    for name, process in supervisors.of(layout, env).items():
        if hangs.is_stopped(process):
            print(f'! {name} is stopped, so it restarts no component; `kill -CONT {process.pid}` resumes it')


async def show_health(parts: Sequence[Part], layout: Layout, env: Env) -> None:
    """Print what is wrong with the parts, and what that means."""
    for warning in (await check_all(parts, layout, env)).warnings():
        print(f'! {warning}')
    if layout.is_server:  # an agent has no store, and may not act in the name of others
        for shortage in await space.shortages(layout, env):
            print(f'! {shortage}')
        async with Client(load(layout.kubeconfig, env), env, user_agent='kctl') as client:
            for refusal in await admission.refusals(client, admission.nodes_of(layout)):
                print(f'! {refusal}')


def show_gaps(layout: Layout, env: Env, *, since: float = 0.0) -> None:
    """Print what the nodes of this machine did not enforce for their pods."""
    report = GapReport()
    report.add_cluster(env.disk, layout.data, since=since)
    lines = report.lines()
    if lines:
        print('', *lines, sep='\n')


def show_release(layout: Layout, env: Env) -> None:
    choice = release.known(layout, env)
    if choice:
        print(f'\nThe cluster {"serves" if supervisors.of(layout, env) else "has"} {choice}.')
    if layout.settings.is_upstream:
        print(f"Its control plane is upstream's, from {layout.settings.control_plane_dir}.")
    if not aiohttp_internals.ALLOWED:
        print(aiohttp_internals.fallback_notice())


def show_damage(layout: Layout, env: Env) -> None:
    for n in range(1, layout.settings.stores + 1):
        text = damage_note(layout.store_data(n), env.disk)
        if text:
            print(f'! {name_of("store", n)}: {text}')


async def show_etcd(layout: Layout, env: Env) -> None:
    if layout.settings.storage.startswith('etcd:'):
        from kubeling.cluster.external_store import describe  # noqa: PLC0415 — loads the etcd driver

        print(f'\n{await describe(layout.settings.storage, env)}')


def row(layout: Layout, component: Component, env: Env) -> tuple[str, str, str, str, str, str]:
    address = host_and_port(layout.address(component.role, component.number)) if layout.listens(component.role) else ''
    process = running_process(layout, component.name, env)
    return title_of(component, layout), *_vitals(process, env), address


def _vitals(process: psutil.Process | None, env: Env) -> tuple[str, str, str, str]:
    """The state, the pid, the age and the memory of a process."""
    with contextlib.suppress(psutil.NoSuchProcess):
        if process is not None:
            age = env.clock.wall().timestamp() - process.create_time()
            state = 'stopped' if hangs.is_stopped(process) else 'running'
            return state, str(process.pid), human_duration(age), f'{process.memory_info().rss / 1e6:.0f} MB'
    return 'down', '', '', ''


def signal_named(name: str) -> signal.Signals:
    try:
        return signal.Signals[f'SIG{name.upper().removeprefix("SIG")}']
    except KeyError:
        raise ClusterError(f'--signal: there is no signal {name}.') from None


async def kill_component(layout: Layout, who: str, name: str, env: Env) -> str:
    """Send signal `name` to a component or to the present holder of a role. Raises ClusterError."""
    number = signal_named(name)
    if layout.settings.single_process:
        return _kill_shared(layout, who, number, env)
    target, process = await component_named(layout, who, env)
    process.send_signal(number)
    title = target if who in ROLES else who
    return f'{title} (process {process.pid}) got {number.name}'


async def component_named(layout: Layout, who: str, env: Env) -> tuple[str, psutil.Process]:
    """The name and the process of a component, or of the present holder of a role. Raises ClusterError."""
    require_own_store(layout, who)
    target = await holder(layout, who, env) if who in ROLES else who
    if target is None:
        raise ClusterError(f'no component is {who} at the moment.')
    by_title = {title_of(c, layout): c.name for c in all_components(layout)}
    process = running_process(layout, by_title.get(target, target), env)
    if process is None:
        names = ', '.join(by_title)
        raise ClusterError(f'{target} does not run; there are {names}, {", ".join(ROLES)}.')
    return by_title.get(target, target), process


def _kill_shared(layout: Layout, who: str, number: signal.Signals, env: Env) -> str:
    if who != SHARED_PROCESS:
        raise ClusterError(
            f'this cluster runs in a single process, so {who} cannot get a signal alone; '
            f'`{hints.cluster(layout, f"kill {SHARED_PROCESS}")}` signals that process.'
        )
    process = next(filter(None, (running_process(layout, c.name, env) for c in all_components(layout))), None)
    if process is None:
        raise ClusterError('the components do not run.')
    process.send_signal(number)
    return f'the components (process {process.pid}) got {number.name}'
