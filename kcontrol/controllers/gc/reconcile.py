"""The garbage collector: watches every kind that discovery names, and works the graph's queue.

Kinds that appear later (custom resources) are found by looking at discovery again, each SYNC_S and whenever a
CustomResourceDefinition changes. At Kubernetes' pace each look waits for upstream's timer.
"""

import asyncio
from typing import NoReturn

import structlog

from kclient.confirm import are_owners_corrected, read
from kclient.discovery import Discovery, discover
from kclient.errors import ClientError, Conflict, Invalid, NotFound
from kclient.informer import Informer
from kclient.progress import Wakeup
from kclient.queue import WorkQueue
from kcontrol.controller import Ctx, loop
from kcontrol.controllers.gc import graph as g
from kcontrol.controllers.gc.orphans import Orphans
from kcontrol.figures import GC_SYNC_ERRORS
from kcore import routine
from kcore.contracts.pace import KUBERNETES_PACE, NEW_KIND
from kcore.crew import Crew
from kcore.meta.gvk import CRDS, Resource
from kcore.meta.objects import Obj, uid_of
from kcore.pacing import Pacer, run_in_slices
from kcore.steps import Steps
from kcore.tasks import start_essential, start_restarting

log = structlog.get_logger('kcontrol.gc')

WORKERS = 10
WORKERS_MAX = 128
"""The most workers, while all of them hang."""
SYNC_S = 30.0
ABSENT_CHARS_MAX = 1024
"""The longest reference to an absent owner that is remembered. Its fields may hold any text."""
ABSENT_MAX = 500
"""The most cached references to owners that are known to be gone; a uid never comes back. A full cache is emptied."""
SYNC_PATIENCE_S = 30.0
"""How long the start waits for all kinds to be listed; owners are verified with the server in any case."""
INFORMER_ROWS = 512
"""The cost of starting an informer with its connection, in the unit of `kcore.steps`."""
OBJECT_ROWS = 32
"""The cost of examining an object whose owners exist."""
PACED_KINDS = 100
REST_PER_KIND_S = 0.002
"""With more than PACED_KINDS, a pause follows each look at discovery, so that a burst of new CRDs shares one."""
VERBS = ('delete', 'list', 'watch')
# Events never own and are never owned, and there are many of them.
IGNORED = frozenset({'events', 'events.events.k8s.io'})


@loop('gc')
async def run(c: Ctx) -> NoReturn:
    await Collector(c).run()


class Collector:
    """The garbage collector's state and workers, for one term of leadership."""

    def __init__(self, c: Ctx) -> None:
        self._c = c
        self.graph = g.Graph()
        self.queue: WorkQueue[str] = c.queue
        self._found = Discovery((), {})
        self._watched: dict[Resource, Informer] = {}
        self._absent: set[tuple[str, ...]] = set()
        self._orphans = Orphans(c, self.graph)
        self._look_again = Wakeup()
        if c.config.pace != KUBERNETES_PACE:  # `caught_up` waits for no timer
            c.client.progress.track('gc discovery', self._look_again.has_work)

    async def run(self) -> NoReturn:
        async with asyncio.TaskGroup() as group:
            await self.sync()
            await self._listed()
            start_restarting(group, 'gc discovery', self._keep_in_sync, self._c.env)
            await self.queue.filled()  # many test clusters never need the workers

            def start_worker(number: int) -> None:
                start_essential(group, f'gc worker {number}', self._work(crew))

            crew = Crew(start_worker, WORKERS_MAX)
            crew.grow_to(WORKERS)
        raise AssertionError('unreachable: the workers never end')

    async def sync(self) -> None:
        """Start watching the resources that the server serves now, and stop watching the others."""
        try:
            self._found = await discover(self._c.client)
        except ClientError:
            self._c.figures.count(GC_SYNC_ERRORS)
            raise
        served = {r for r in self._found.with_verbs(*VERBS) if r.qualified not in IGNORED}
        await run_in_slices(self._watch_all(sorted(served - self._watched.keys(), key=str)))
        if self._found.failed:
            self._c.figures.count(GC_SYNC_ERRORS)
        silent = {version.rpartition('/')[0] for version in self._found.failed}
        for resource in sorted(self._watched.keys() - served, key=str):
            if resource.group in silent:  # a group that does not answer just now must not lose its objects
                continue
            informer = self._watched.pop(resource)
            await self._c.informers.drop(resource)
            for node in map(self.graph.nodes.get, map(uid_of, informer.store.list())):
                if node is not None and node.resource == resource:  # else it is watched in another version by now
                    self._enqueue(self.graph.remove(node.uid))

    def _watch_all(self, resources: list[Resource]) -> Steps[None]:
        for resource in resources:
            yield from self._watch(resource)
            yield INFORMER_ROWS

    def _watch(self, resource: Resource) -> Steps[None]:
        def changed(old: Obj | None, new: Obj | None) -> None:
            if new is not None:
                self._enqueue(self.graph.put(g.node_of(resource, new)))
            elif old is not None:
                if not informer.is_unserved:
                    self.graph.note_deletion(uid_of(old))
                self._enqueue(self.graph.remove(str(old['metadata']['uid'])))
            if resource == CRDS:
                self._look_again.set()

        # Only owners and finalizers matter here. Kinds that no other controller watches are cached as metadata.
        informer = self._watched[resource] = self._c.informers.get(resource, metadata_only=True)
        return informer.subscribing(changed)

    async def _listed(self) -> None:
        try:
            async with asyncio.timeout(SYNC_PATIENCE_S):
                await self._c.informers.synced()
        except TimeoutError:
            log.warning('garbage collector started before all kinds were listed')

    async def _keep_in_sync(self) -> NoReturn:
        while True:
            try:
                async with routine.timeout(SYNC_S):
                    await self._look_again.wait()
            except TimeoutError:
                pass
            if self._c.config.pace == KUBERNETES_PACE:
                await asyncio.sleep(NEW_KIND.until_tick(self._c.env.clock.monotonic()))
            self._look_again.clear()
            await self.sync()
            if len(self._watched) > PACED_KINDS:
                await asyncio.sleep(len(self._watched) * REST_PER_KIND_S)

    def _enqueue(self, uids: set[str]) -> None:
        for uid in sorted(uids):
            self.queue.add(uid)

    async def _work(self, crew: Crew) -> NoReturn:
        pacer = Pacer()
        while True:
            if len(self.queue) > WORKERS:
                await pacer.spend(OBJECT_ROWS * crew.size)
            uid = await self.queue.get()
            try:
                with crew:
                    await self.process(uid)
                self.queue.forget(uid)
            except NotFound, Conflict, Invalid:
                self.queue.add_rate_limited(uid, shared=False)
            except ClientError as e:
                log.warning('object could not be collected', uid=uid, err=f'{type(e).__name__}: {e}')
                self.queue.add_rate_limited(uid)
            except Exception as e:
                log.error('garbage collection crashed', uid=uid, err=f'{type(e).__name__}: {e}', exc_info=e)
                self.queue.add_rate_limited(uid)
            finally:
                self.queue.done(uid)

    async def process(self, uid: str) -> None:
        """Examine one object, and carry out the actions that follow."""
        node = self.graph.nodes.get(uid)
        if node is None:
            return
        owners: dict[str, g.OwnerState] = {}
        for ref in () if node.deleting else node.owners:
            if owners.get(str(ref['uid']), 'absent') == 'absent':  # of two references with one uid, one may be right
                owners[str(ref['uid'])] = await self._state(node, ref)
        for action in g.decide(self.graph, node, owners):
            node = await self._act(node, action)

    async def _state(self, node: g.Node, ref: Obj) -> g.OwnerState:
        """The state of one owner. The graph is trusted only where it keeps the dependent."""
        owner = self.graph.nodes.get(str(ref['uid']))
        if owner is None or owner.namespace not in ('', node.namespace):
            return await self._state_of_unseen(node, ref)
        named = self._found.find(str(ref.get('apiVersion')), str(ref.get('kind')))
        if named and (node.namespace or not named.namespaced):
            is_misnamed = (named.qualified, ref.get('name')) != (owner.resource.qualified, owner.name)
            if is_misnamed:
                if await are_owners_corrected(self._c.client):
                    return await self._read_state(named, node.namespace, str(ref.get('name')), owner.uid)
                self.queue.add_after(node.uid, SYNC_S)  # the migration may have passed it already
        if not owner.foreground:
            return 'solid'
        # A second deletion may have changed the owner's policy to Orphan.
        return await self._read_state(owner.resource, owner.namespace, owner.name, owner.uid)

    async def _state_of_unseen(self, node: g.Node, ref: Obj) -> g.OwnerState:
        """The state of an owner that the graph lacks in the dependent's namespace."""
        api_version, kind, name, uid = (str(ref.get(field)) for field in ('apiVersion', 'kind', 'name', 'uid'))
        # The whole reference, because a wrong one says nothing about the object that has its uid.
        key = (node.namespace, api_version, kind, name, uid)
        if key in self._absent:
            return 'absent'
        resource = self._found.find(api_version, kind)
        if resource is None:
            if uid in self.graph.deleted:
                return 'absent'
            self._look_again.set()
            raise UnknownOwnerKind(f'{api_version} {kind} is not served')
        if resource.namespaced and not node.namespace:
            self._warn(node, ref)
            return 'solid'  # never resolvable: such an object is left alone
        state = await self._read_state(resource, node.namespace, name, uid)
        if state != 'absent':
            # If the owner comes and goes within a gap of its watch, no event tells of its end.
            self.queue.add_routine(node.uid, SYNC_S, settle_s=SYNC_S)
            return state
        if uid in self.graph.nodes:
            self._warn(node, ref)
        if len(self._absent) >= ABSENT_MAX:
            self._absent.clear()
        if sum(map(len, key)) <= ABSENT_CHARS_MAX:
            self._absent.add(key)
        return 'absent'

    async def _read_state(self, resource: Resource, namespace: str, name: str, uid: str) -> g.OwnerState:
        """The state of an owner, by a read. Raises ApiError if that proves nothing."""
        try:
            held = await read(self._c.client, resource, name, namespace if resource.namespaced else None)
        except NotFound:  # the kind is not served, as after its CustomResourceDefinition was deleted
            if uid in self.graph.deleted:
                return 'absent'
            raise
        if held is None or uid_of(held) != uid:
            return 'absent'
        return 'waiting' if g.node_of(resource, held).foreground else 'solid'

    def _warn(self, node: g.Node, ref: Obj) -> None:
        text = f'ownerRef [{ref.get("apiVersion")}/{ref.get("kind")}, namespace: {node.namespace}, name: {ref["name"]}'
        text += f', uid: {ref["uid"]}] does not exist in namespace "{node.namespace}"'
        self._c.event(g.object_of(node), 'Warning', 'OwnerRefInvalidNamespace', text)

    async def _act(self, node: g.Node, action: g.Action) -> g.Node:
        """Carry out an action on exactly the version that was examined. Returns the object as it is afterwards."""
        match action:
            case g.Delete(propagation=policy):
                log.info('object collected', object=f'{node.namespace}/{node.name}', kind=node.resource.qualified)
                await self._c.client.delete(
                    node.resource,
                    node.name,
                    node.namespace or None,
                    propagation=policy,
                    uid=node.uid,
                    resource_version=node.resource_version,
                )
                return node
            case g.SetOwners(owners=owners):
                return await self._patch(node, {'ownerReferences': [*owners]})
            case g.DropFinalizer(name=name):
                return await self._patch(node, {'finalizers': sorted(node.finalizers - {name}) or None})
            case g.Orphan(dependents=dependents):
                await self._orphans.release(node, dependents, [*self._watched])
                return await self._patch(node, {'finalizers': sorted(node.finalizers - {g.ORPHAN}) or None})

    async def _patch(self, node: g.Node, meta: Obj) -> g.Node:
        pin = {'uid': node.uid, 'resourceVersion': node.resource_version}
        patch = {'metadata': {**meta, **pin}}
        held = await self._c.client.patch(node.resource, node.name, patch, node.namespace or None)
        return g.node_of(node.resource, held)


class UnknownOwnerKind(ClientError):
    """The owner's kind is not served (yet): whether the owner exists is unknown."""
