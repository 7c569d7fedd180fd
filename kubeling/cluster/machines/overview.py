"""The state of every machine as one server sees it, and which failures the cluster would survive.

Store members and API servers are asked one by one, so the overview also works after the majority is lost.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace
from itertools import combinations

from kcore.env import Env
from kcore.meta.gvk import NODES, PODS
from kcore.meta.objects import Obj, get_path, is_pod_finished, name_of
from kstore.client import StoreClient
from kstore.datadir import damage_note
from kstore.errors import StoreError
from kubeling.cluster.directory import intact
from kubeling.cluster.machines import split, ways_back
from kubeling.cluster.machines.keys import SharedKeys
from kubeling.cluster.machines.logs import StoreLogs
from kubeling.cluster.machines.members import CONNECT_S, Status, promotions, store_client
from kubeling.cluster.machines.plan import api_client
from kubeling.cluster.machines.probe import Contact, is_stranger, probe
from kubeling.cluster.machines.roster import Roster, newest, survey
from kubeling.cluster.machines.versions import Release
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports.roles import LEASE_OF, lease_holder
from kubeling.cluster.settings.layout import MachineLayout

POLL_S = 0.25
EPOCH_S = 1.0
"""How long a member that has given no status gets to name its epoch."""
DISABLING = frozenset({'DISK_FULL', 'CORRUPT'})
"""Alarms of a member that cannot help to commit."""
PODS_WAIT = 'Pods that run keep running. No other pod starts until a majority of the servers is up.'


@dataclass(slots=True)
class Overview:
    roster: Roster
    stores: dict[str, Status] = field(default_factory=dict)
    """The status of each store member that answered, by server."""
    apis: set[str] = field(default_factory=set)
    """The servers whose API answered."""
    silent: dict[str, Contact] = field(default_factory=dict)
    """By server: what a connection tells about the members that did not answer."""
    rivals: set[str] = field(default_factory=set)
    """Servers that have become a separate cluster; see `split`."""
    strangers: set[str] = field(default_factory=set)
    """The servers whose member runs with an authority that this machine does not know, or in another epoch."""
    here: str = ''
    """The machine that has gathered the overview."""
    is_damaged: bool = False
    """Whether this server's store member has stopped because of its data."""
    has_old_keys: bool = False
    """Whether the servers that answer use another generation of the shared keys than this one."""
    manager: str | None = None
    nodes: dict[str, Obj] = field(default_factory=dict)
    pods: Counter[str] = field(default_factory=Counter)

    @property
    def membership(self) -> Status:
        """The status of the best informed member."""
        nothing: Status = {'voters': [s.member for s in self.roster.servers.values() if s.member], 'leader': 0}
        return max(self.stores.values(), key=lambda status: status['applied_index'], default=nothing)

    @property
    def leader(self) -> str | None:
        return next((name for name, s in self.stores.items() if s['leader'] == s['member']), None)

    @property
    def logs(self) -> StoreLogs:
        return StoreLogs.compare(self.roster, self.stores)

    @property
    def voting(self) -> list[str]:
        """The servers whose member answers and has a vote."""
        return sorted(name for name, s in self.stores.items() if s['member'] in self.membership['voters'])

    @property
    def spare(self) -> int:
        """How many more voters may fail; negative after the majority is lost. With an external store: API servers."""
        if not self.membership['voters']:
            return len(self.apis) - 1
        failures = (names for count in range(len(self.voting) + 1) for names in combinations(self.voting, count))
        return next(len(names) for names in failures if not self.commits_without(names)) - 1

    def commits_without(self, failed: Collection[str], *, removed: bool = False) -> bool:
        """Whether one of the other voters, as the leader, would reach a majority that can write.

        removed: the failed ones also lose their votes.
        """
        able = [n for n in self.voting if n not in failed and DISABLING.isdisjoint(self.stores[n]['alarms'])]
        majority = (len(self.membership['voters']) - (len(failed) if removed else 0)) // 2 + 1
        return any(sum(self._linked(one, other) for other in able) >= majority for one in able)

    def _linked(self, one: str, other: str) -> bool:
        """Whether two servers' members reach each other."""
        pairs = ((self.stores[a], self.stores[b]['member']) for a, b in ((one, other), (other, one)))
        return one == other or all(member in status['reaches'] for status, member in pairs)

    def settled(self, layout: MachineLayout) -> bool:
        """Whether this server's API answers, the leader replicates to its member, and no promotion is due."""
        if layout.machine not in self.apis or not layout.settings.stores:
            return layout.machine in self.apis
        leader = self.stores.get(self.leader or '')
        member = layout.member(1)
        return leader is not None and member in (leader['member'], *leader['active']) and not promotions(leader)

    def releases(self) -> list[Release]:
        servers = self.roster.servers
        found = [Release(name, server.version, True) for name, server in sorted(servers.items())]
        for name in sorted(self.nodes.keys() - servers.keys()):
            version = (get_path(self.nodes[name], 'status.nodeInfo.kubeletVersion') or '').partition('-kubeling.')[2]
            found.append(Release(name, version, False))
        return found

    def tolerance(self) -> str:
        """What may fail now; then a line for each fault, and advice."""
        voters = len(self.membership['voters'])
        up = len(self.voting)
        if not voters:
            return f'The store is external. {len(self.apis)} of {len(self.roster.servers)} API servers answer.'
        faults = list(self.faults())
        if up <= voters // 2:
            head = f'This server reaches {up} of {voters} voting members, which is no majority.'
            return '\n'.join((head, *faults, *self._without_majority()))
        if self.spare < 0:
            head = f'The store cannot commit, although {up} of {voters} voting members answer.'
            return '\n'.join((head, *faults, *(self._after_refusals() if self._is_deadlocked() else ())))
        if self.spare:
            some = 'one server' if self.spare == 1 else f'{self.spare} servers'
            head = f'Any {some} may fail now: {up} of {voters} voting members answer.'
        else:
            needed = ' or '.join(name for name in self.voting if not self.commits_without([name]))
            head = f'The API stops if {needed} fails.' + ('' if faults else ' Three servers survive the loss of one.')
        return '\n'.join((head, *faults))

    def refusal(self) -> str:
        """What to tell the owner if store members refuse each other, or this one has stopped; else empty."""
        return self.tolerance() if self.strangers or self.is_damaged or self.logs.involved else ''

    def missed_rotation(self) -> str:
        """The advice for this server if it `has_old_keys`."""
        rejoin = ways_back.rejoin_server(self.here, self._url_of(self.apis - {self.here}))
        return f'This server has missed a rotation of the keys. To get them, {rejoin}'

    def _url_of(self, servers: Collection[str]) -> str:
        return self.roster.url(self.roster.servers[min(servers)])

    def faults(self) -> Iterator[str]:
        apart = self.apart()
        for name in sorted(self.silent.keys() - apart):
            yield from self._silence(name)
        for name in sorted(self.rivals):
            yield f'  {name}: it is a separate cluster.'
        yield from self._disputes(apart)
        for name in self.voting:
            for alarm in sorted(DISABLING.intersection(self.stores[name]['alarms'])):
                yield f'  {name}: its store member has the alarm {alarm}; `kctl help operations` has the remedy.'
        for one, other in combinations(self.voting, 2):
            if not self._linked(one, other) and apart.isdisjoint((one, other)):
                yield f'  {one} and {other}: their store members do not reach each other.'

    def apart(self) -> set[str]:
        """The servers whose member is in a dispute, and follows no leader."""
        leader = self.stores[self.leader]['member'] if self.leader else None
        following = {name for name, status in self.stores.items() if status['leader'] == leader}
        return self.logs.involved - following

    def _silence(self, name: str) -> Iterator[str]:
        problem = self.silent[name].problem
        yield f'  {name}: {problem or "its store member accepts connections, but gives no status"}.'
        if not self.leader:
            return
        if name in self.strangers and self.apis:
            rejoin = ways_back.rejoin_server(name, self._url_of(self.apis))
            yield f'    To take it back, {rejoin}'
            yield from (f'    {line}' for line in ways_back.if_newer(name))
        elif name == self.here and self.is_damaged:
            yield f'    Run {ways_back.replace_on(name)}.'
        elif name in self.apis and 'refuses' in problem:
            yield '    If `kctl cluster status` there reports damage, run `kctl cluster replace store-1` there.'

    def _disputes(self, apart: set[str]) -> Iterator[str]:
        if not self.leader:
            yield from ways_back.reasons(self.logs)
            return
        for name in sorted(apart):
            if name == self.here and self.has_old_keys:
                yield f'  {name}: its store member is an old copy. {self.missed_rotation()}'
            else:
                yield from ways_back.beside_leader(self.logs, name, self.leader, runs=name in {self.here, *self.apis})

    def _is_deadlocked(self) -> bool:
        """Whether members refuse each other, and have no leader."""
        return bool(self.logs.involved) and not self.leader

    def _after_refusals(self) -> Iterator[str]:
        unseen = self.silent.keys() - self.logs.ends.keys() - self.strangers
        return ways_back.without_leader(self.logs, unseen, self.strangers)

    def _without_majority(self) -> Iterator[str]:
        """The advice when no majority answers. A server that is cut off sees the same as one whose peers are lost."""
        if self.apis:
            yield f'The API still answers at {min(self.apis)}, so the cluster has a majority.'
        elif self.rivals:
            yield f'{min(self.rivals)} has been recovered already.'
        elif self._is_deadlocked():
            yield from self._after_refusals()
        elif self.strangers:
            rejoin = ways_back.rejoin_server(self.here, self._url_of(self.strangers))
            yield f'Run `kctl machines` on {min(self.strangers)}.'
            yield 'If no cluster works there, stop the servers with older disks. Follow `kctl machines` on the newest.'
            yield f'If one does, {rejoin}'
            yield from ways_back.if_newer(self.here)
        elif any(contact.expires for contact in self.silent.values()):
            yield f'{PODS_WAIT} A member that runs is not lost, so fix the fault above instead of recovering.'
        elif len(self.roster.servers) > 1:
            yield PODS_WAIT
            yield 'The others may still work without this server: run `kctl machines` there first.'
            yield from self._last_resort()
        elif self.is_damaged:
            yield f'No other server has a copy. Put back an image of this disk, or {intact.RESTORE}.'

    def _last_resort(self) -> Iterator[str]:
        longest = self.logs.longest
        if longest:
            yield f'Only if they are lost for good, stop {longest} and run `kctl server --recover` there.'
            yield 'That loses the writes which it has not received.'
        elif self.is_damaged:
            yield f'Only if they are lost for good, {intact.RESTORE}.'


async def servers(layout: MachineLayout, env: Env) -> Overview:
    """The overview without Nodes and pods."""
    known = Roster.load(layout, env)
    found = Overview(known, here=layout.machine)
    asked = (_ask_member(found, name, layout, env) for name in known.servers if layout.settings.stores)
    answers, _ = await asyncio.gather(survey(layout, known.urls(), known.authority, env), asyncio.gather(*asked))
    found.roster = roster = newest(known, *(r for r in answers.values() if r and r.epoch == known.epoch))
    found.rivals = split.rivals(roster, answers, split.load(layout, env))
    found.apis = {name for name, server in roster.servers.items() if roster.url(server) in answers} - found.rivals
    present = roster.servers.keys() - found.rivals
    found.silent = {name: contact for name, contact in found.silent.items() if name in present}
    found.strangers &= present
    found.apis -= found.strangers  # the API server of an earlier epoch has the same keys, but is not of this cluster
    if layout.is_server and found.apis - {layout.machine}:
        found.has_old_keys = SharedKeys.read(layout.pki, env).generation != roster.keys
    return found


async def _ask_member(found: Overview, name: str, layout: MachineLayout, env: Env) -> None:
    """Add the status of a server's store member to the overview, or else why it gives none."""
    address = found.roster.store(found.roster.servers[name])
    with contextlib.suppress(StoreError):
        async with store_client(layout, [address], env, CONNECT_S) as store:
            found.stores[name] = await store.status()
        return
    damaged = damage_note(layout.store_data(1), env.disk) if name == layout.machine else ''
    if damaged:
        found.is_damaged = True
        found.silent[name] = Contact(damaged.removesuffix(intact.remedy(layout, 1)).rstrip('. '))
        return
    contact = await probe(address, env)
    difference = await _difference(address, found.roster, layout, env) if contact.expires else ''
    if difference:
        found.strangers.add(name)
        contact = replace(contact, problem=difference)
    found.silent[name] = contact


async def _difference(address: tuple[str, int], roster: Roster, layout: MachineLayout, env: Env) -> str:
    """Why the member that runs at an address is not one of this roster's store; empty if nothing says so."""
    tls = ClusterPlan(layout, env).store_identity().client
    if await is_stranger(address, tls(), env):
        return ways_back.UNKNOWN_AUTHORITY
    with contextlib.suppress(StoreError):  # it is reported as silent
        async with StoreClient([address], env, tls=tls, deadline_s=EPOCH_S) as store:
            if (await store.status())['cluster'] != roster.cluster:
                return ways_back.OTHER_EPOCH
    return ''


async def settled(layout: MachineLayout, env: Env, timeout_s: float) -> Overview:
    """Wait up to `timeout_s` until this server serves and its store member has settled, and return the overview."""
    deadline = env.clock.monotonic() + timeout_s
    while not (found := await servers(layout, env)).settled(layout) and env.clock.monotonic() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
    return found


async def gather(layout: MachineLayout, env: Env) -> Overview:
    """The whole overview, with Nodes and pods. It can only be gathered on a server."""
    found = await servers(layout, env)
    if found.apis:
        async with api_client(layout, env) as client:
            found.nodes = {name_of(node): node for node in (await client.list(NODES)).items}
            pods = (await client.list(PODS)).items
        found.pods.update(pod['spec'].get('nodeName') for pod in pods if not is_pod_finished(pod))
        found.manager = await lease_holder(layout, LEASE_OF['manager-leader'], env)
    return found
