"""The faults that are tried at a change. None of them knows a scenario.

A fault has a disturbance, an edit by the user, or both. Its name joins theirs with `+`.

| disturbance | what happens |
|---|---|
| `hold-COMPONENT` | Its watch of the resource stands still, from the change on. With an edit, from the edit on. |
| `lag-SERVER` | The whole cache of an API server stands still, from the change on. |
| `rewind-COMPONENT` | The other API server lags, and later the component restarts and connects to that one. |
| `kill-before`, `kill-after` | The author is killed before or after the commit, and starts again at once. |
| `lose` | The author gets no response. |
| `down-COMPONENT` | It is killed at the commit, and stays down. A node also loses its containers. |

| edit | what the user does just after the change |
|---|---|
| `undo` | takes back the last step |
| `recreate` | deletes the changed object by force, and creates it again under its name |
| `spare` | edits the changed object so that it is to be kept, as `SPARING` says |

Each edit is tried alone, with `hold` and with `down`. Without an edit, `down` and `rewind` are tried where an object
begins or ends. A change that only reports a workload's status or a store's free space gets no fault.
"""

import asyncio
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from kcore.meta.objects import Obj, deleting, get_path, key_of, name_of
from tests.support.sim.search.cluster import Cluster
from tests.support.sim.search.history import MANAGER, Change
from tests.support.sim.search.user import Step, User

LASTS_S = 9.0
"""How long a disturbance lasts at least, which is several steps. It also outlasts a step that takes longer."""
REWIND_AFTER_S = 5.0
EDIT_AFTER_S = 0.01
"""The time between a change and the edit. Watches deliver the change later, so their clients act on an outdated one."""
SPARING: Mapping[str, Obj] = {
    'persistentvolumes': {'spec': {'persistentVolumeReclaimPolicy': 'Retain'}},
    'statefulsets': {
        'spec': {'persistentVolumeClaimRetentionPolicy': {'whenDeleted': 'Retain', 'whenScaled': 'Retain'}}
    },
    'jobs': {'spec': {'ttlSecondsAfterFinished': 86_400}},
    'nodes': {'spec': {'taints': None}},
}
"""For each resource, the merge patch that removes the reason for a deletion."""
DISOWNING: Obj = {'metadata': {'ownerReferences': None}}
"""The same for any other object that has owners, and holds data."""

MADE_AGAIN = 'pods', 'persistentvolumeclaims', 'jobs', 'nodes'
"""The resources whose objects a component may create again under their names."""
WORKLOADS = 'deployments', 'replicasets', 'statefulsets', 'daemonsets'


class Moment(NamedTuple):
    """A change that is about to be committed, and what the user has done so far."""

    change: Change
    undo: Step
    manifests: Mapping[tuple[str, str], Obj]
    """What the user has applied, by plural and key."""

    @property
    def manifest(self) -> Obj | None:
        return self.manifests.get((self.change.plural, key_of(self.change.obj)))

    @property
    def sparing(self) -> Obj | None:
        change = self.change
        is_dependent = change.plural in ('secrets', 'persistentvolumeclaims') and get_path(
            change.new, 'metadata.ownerReferences'
        )
        return SPARING.get(change.plural, DISOWNING if is_dependent else None) if change.new else None


class Fault(NamedTuple):
    disturbance: str = ''
    edit: str = ''

    def __str__(self) -> str:
        return '+'.join(filter(None, self))


class Planner:
    """Lists the faults for each change. Changes of one instant share those that would have the same effect."""

    def __init__(self, cluster: Cluster, user: User) -> None:
        self._cluster = cluster
        self._user = user
        self._planned: set[tuple[float, Fault, str]] = set()

    def faults_at(self, moment: Moment) -> Iterator[Fault]:
        if _is_report(moment.change):
            return
        for fault, subject in (*self._alone(moment.change), *self._with_edits(moment)):
            key = round(moment.change.at, 2), fault, subject
            if key not in self._planned:
                self._planned.add(key)
                yield fault

    def _alone(self, change: Change) -> Iterator[tuple[Fault, str]]:
        """Each disturbance, with what tells it from the others of its name in this instant."""
        for name in _watchers(self._cluster, change.plural, change.obj):
            yield Fault(f'hold-{name}'), change.plural
            if change.deletes or not (change.old and change.new):
                yield from ((Fault(f'{kind}-{name}'), '') for kind in ('down', 'rewind'))
        yield from ((Fault(f'lag-{server.name}'), '') for server in self._cluster.servers)
        if change.author in self._cluster.components:
            yield from ((Fault(name), str(change)) for name in ('kill-before', 'kill-after', 'lose'))

    def _with_edits(self, moment: Moment) -> Iterator[tuple[Fault, str]]:
        change = moment.change
        edited = {'undo': moment.undo.obj}
        if moment.manifest or (change.new and change.plural in MADE_AGAIN):
            edited['recreate'] = change.obj
        if moment.sparing:
            edited['spare'] = change.obj
        for edit, obj in edited.items():
            plural = self._user.resource(obj).plural
            watchers = _watchers(self._cluster, plural, self._user.stored(obj) or obj)
            disturbances = [f'{kind}-{name}' for name in watchers for kind in ('hold', 'down')]
            yield from ((Fault(name, edit), f'{plural}/{key_of(obj)}') for name in ('', *disturbances))


def _is_report(change: Change) -> bool:
    """Whether a change only reports figures."""
    is_of_status = change.old | {'status': 0, 'metadata': 0} == change.new | {'status': 0, 'metadata': 0}
    is_same = is_of_status and deleting(change.old) == deleting(change.new)
    return change.plural == 'csistoragecapacities' or (is_same and change.plural in WORKLOADS)


def _watchers(cluster: Cluster, plural: str, obj: Obj) -> Iterator[str]:
    """The components that follow an object. An agent follows only what names its node."""
    for name, component in cluster.components.items():
        if plural in component.watches.plurals and name in (MANAGER, name_of(obj), get_path(obj, 'spec.nodeName')):
            yield name


class Injection:
    """One fault in a cluster. `begin` runs just before the change is committed, and `run` after it."""

    def __init__(self, cluster: Cluster, fault: Fault, moment: Moment) -> None:
        self._cluster = cluster
        self._fault = fault
        self._moment = moment
        self._kind, _, self._target = fault.disturbance.partition('-')
        self._component = cluster.components.get(self._target) or cluster.components.get(moment.change.author)
        self._servers = {server.name: server for server in cluster.servers}
        self._user = User(cluster, cluster.servers[1])

    def begin(self) -> None:
        self._cluster.tell(f'FAULT: {self._fault}, at: {self._moment.change}')
        if self._kind == 'lose':
            self._cluster.store.request().transport.abort()
        elif self._kind == 'down':
            self._component.power_off()
        elif self._kind == 'kill':
            self._component.kill()
            self._cluster.store.refuses_next = self._target == 'before'
        elif not self._fault.edit:
            self._hold(self._moment.change.plural)

    def _hold(self, plural: str) -> None:
        if self._kind == 'hold':
            self._component.watches.held_from[plural] = self._cluster.store.revision + 1
        elif self._kind == 'lag':
            self._servers[self._target].follows.clear()
        elif self._kind == 'rewind':
            self._component.server = next(s for s in self._cluster.servers if s is not self._component.server)
            self._component.server.follows.clear()

    async def run(self) -> None:
        await asyncio.sleep(EDIT_AFTER_S)
        await asyncio.gather(self._edit(), self._disturb())
        self._cluster.tell('FAULT ends')

    async def _edit(self) -> None:
        moment = self._moment
        obj = moment.change.obj
        if self._fault.edit:
            self._hold(self._user.resource(moment.undo.obj if self._fault.edit == 'undo' else obj).plural)
        if self._fault.edit == 'undo':
            await self._user.attempt(moment.undo)
        elif self._fault.edit == 'spare':
            await self._user.attempt(Step('patch', obj, moment.sparing))
        elif self._fault.edit == 'recreate':
            await self._user.recreate(obj, moment.manifest)

    async def _disturb(self) -> None:
        if self._kind == 'kill':
            self._component.boot()
        elif self._kind == 'rewind':
            await asyncio.sleep(REWIND_AFTER_S)
            self._cluster.tell(f'FAULT: {self._target} restarts at {self._component.server.name}')
            self._component.boot()
            await asyncio.sleep(LASTS_S - REWIND_AFTER_S)
        else:
            await asyncio.sleep(max(LASTS_S, self._moment.undo.pause_s))
        if self._kind == 'down':
            self._component.boot()
        for server in self._cluster.servers:
            server.follows.set()
        for component in self._cluster.components.values():
            component.watches.released.set()
