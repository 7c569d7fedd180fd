"""Starts the hub's controllers, and turns changes in the hub and in its members into keys of their queues."""

import asyncio
import contextlib
from dataclasses import replace
from functools import partial

from kclient.discovery import discover
from kclient.informer import InformerSet, strip_managed_fields
from kclient.queue import WorkQueue
from kcontrol.controller import Ctx
from kcontrol.federation import imports, policies
from kcontrol.federation.hub import Hub, kinds_in
from kcontrol.federation.member import Member
from kcontrol.federation.membership import Membership
from kcontrol.federation.model import Ref, conditions, kind_of
from kcontrol.federation.propagation import Propagation
from kcontrol.federation.workers import RETRY_CAP_S, work
from kcore.contracts.federation import (
    BINDINGS,
    CLUSTER_OVERRIDES,
    CLUSTER_POLICIES,
    EXPORTS,
    MEMBERS,
    OVERRIDES,
    POLICIES,
)
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES, PERSISTENTVOLUMECLAIMS, SECRETS, SERVICEACCOUNTS, Resource
from kcore.meta.objects import Obj, condition_is, labels_of, name_of, namespace_of, spec_of, status_of, uid_of
from kcore.tasks import start_essential

POLICY_KINDS = (POLICIES, CLUSTER_POLICIES, OVERRIDES, CLUSTER_OVERRIDES)
DEPENDENCIES = (CONFIGMAPS, SECRETS, SERVICEACCOUNTS, PERSISTENTVOLUMECLAIMS)
WORKERS = 4
POLICIES_S = 30.0
"""The longest time that the workload controllers wait for the propagation policies to be read."""


async def run(c: Ctx) -> None:
    await Service(c).run()


class Service:
    def __init__(self, shared: Ctx) -> None:
        # Own caches: their handlers end with this object, and the garbage collector does not stop them.
        self._c = c = replace(shared, informers=InformerSet(shared.client, transform=strip_managed_fields))
        self._own = [c.informer(replace(kind, optional=True)) for kind in (*POLICY_KINDS, MEMBERS, BINDINGS)]
        self._hub = Hub(c)
        self._propagation = Propagation(self._hub, shared.informers)
        self._imports = imports.Imports(self._hub)
        identity = uid_of(shared.get(NAMESPACES, 'kube-system') or {})
        connect = partial(
            Member,
            hub=identity,
            on_copy=self._on_copy,
            on_object=self._imports.on_object,
            namespace=self._propagation.namespace,
        )
        self._membership = Membership(self._hub, connect, self._review)
        self._members: WorkQueue[str] = WorkQueue(c.env, cap_s=RETRY_CAP_S)
        self._kinds: WorkQueue[str] = WorkQueue(c.env, cap_s=RETRY_CAP_S)

    async def run(self) -> None:
        c = self._c
        propagation = self._propagation
        c.templates.has = propagation.is_template
        c.templates.known.clear()
        jobs = [(self._members, self._membership.reconcile), (self._kinds, self._follow_kinds)]
        jobs += [(propagation.queue, propagation.reconcile), (self._imports.queue, self._imports.reconcile)] * WORKERS
        try:
            async with asyncio.TaskGroup() as group:
                c.informers.start(group)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._synced(), POLICIES_S)
                c.templates.known.set()
                await self._synced()
                for kind in POLICY_KINDS:
                    c.informer(kind).on_change(self._on_policy)
                c.informer(BINDINGS).on_change(self._on_binding)
                c.informer(MEMBERS).on_change(self._on_member)
                c.informer(NAMESPACES).on_change(self._on_namespace)
                self._membership.secrets.on_change(lambda old, new: self._members.add(name_of(new or old or {})))
                for queue, reconcile in jobs:
                    start_essential(group, 'federation worker', work(queue, reconcile))
        finally:
            c.templates.known.set()
            await self._membership.close()
            for queue, _ in jobs:
                queue.close()

    async def _synced(self) -> None:
        for informer in (*self._own, self._membership.secrets):
            await informer.synced()

    def _on_policy(self, old: Obj | None, new: Obj | None) -> None:
        if spec_of(old or {}) == spec_of(new or {}):
            return
        self._kinds.add('kinds')
        for policy in filter(None, (old, new)):
            for kind in self._propagation.kinds.values():
                namespace = namespace_of(policy)
                for obj in self._c.in_namespace(kind, namespace) if namespace else self._c.list(kind):
                    if 'overrideRules' in policy['spec'] or policies.precision(policy, obj):
                        self._on_template(kind, None, obj)

    def _on_template(self, kind: Resource, old: Obj | None, new: Obj | None) -> None:
        self._propagation.queue.add(str(Ref.of(kind, new or old or {})))

    def _on_binding(self, old: Obj | None, new: Obj | None) -> None:
        specs = spec_of(old or {}), spec_of(new or {})
        for spec in filter(None, specs):
            for key in (spec['key'], *(spec.get('dependencies', ()) if specs[0] != specs[1] else ())):
                self._propagation.queue.add(key)

    def _on_member(self, old: Obj | None, new: Obj | None) -> None:
        self._members.add(name_of(new or old or {}))
        if _standing(old) != _standing(new):
            self._review()

    def _on_namespace(self, old: Obj | None, new: Obj | None) -> None:
        for member in self._hub.members.values():
            member.follow(name_of(new or old or {}))

    def _on_copy(self, member: Member, kind: Resource, old: Obj | None, new: Obj | None) -> None:
        keys = imports.key_for(new or old or {})
        if keys:
            self._imports.queue.add(*keys)
        else:
            self._on_template(kind, old, new)

    def _review(self) -> None:
        """Queue all keys again, because the members have changed."""
        self._kinds.add('kinds')
        self._imports.review()
        for binding in self._c.list(BINDINGS):
            self._propagation.queue.add(binding['spec']['key'])

    async def _follow_kinds(self, key: str) -> None:
        """Watch the kinds that policies name or that members hold, and report the faults of policies."""
        c = self._c
        served = await discover(self._c.client)
        for name, record in self._hub.records().items():
            for known in kinds_in(record):
                kind = served.find(known.api_version, known.kind) or known
                self._watch(kind)
                member = self._hub.members.get(name)
                if member:
                    for copy in member.labelled(kind).store.list():
                        self._on_copy(member, kind, None, copy)
        for resource, policy in [(r, p) for r in POLICY_KINDS for p in c.list(r)]:
            faults = [*policies.faults(policy['spec'])]
            if namespace_of(policy) in policies.LOCAL_NAMESPACES:
                faults.append(f'objects of {namespace_of(policy)} are never propagated')
            for selector in policy['spec'].get('resourceSelectors', ()):
                found = served.find(selector['apiVersion'], selector['kind'])
                if found is None:
                    faults.append(f'the hub has no kind {selector["kind"]} in {selector["apiVersion"]}')
                    self._kinds.add_after(key, RETRY_CAP_S)
                elif kind_of(selector) in policies.LOCAL_KINDS or found not in served.with_verbs('watch'):
                    faults.append(f'objects of kind {found.kind} are never propagated')
                elif resource.namespaced and not found.namespaced:
                    faults.append(f'{found.kind} has no namespace, so it needs a Cluster{resource.kind}')
                elif resource == OVERRIDES and kind_of(selector) in policies.CONFINING:
                    faults.append(f'{found.kind} confines a namespace, so it needs a Cluster{resource.kind}')
                else:
                    self._watch(found)
            for kind in DEPENDENCIES if policy['spec'].get('propagateDeps') else ():
                self._watch(kind)
            valid = not faults, 'Invalid' if faults else 'Valid', '; '.join(faults)
            await c.patch_status(resource, policy, {'conditions': conditions(policy, c.now(), Valid=valid)})

    def _watch(self, kind: Resource) -> None:
        if kind.qualified == EXPORTS.qualified:  # policies may name both versions, and one informer serves them
            kind = EXPORTS
        if self._propagation.kinds.get(kind.qualified) != kind:
            self._propagation.kinds[kind.qualified] = kind = replace(kind, optional=True)
            self._c.informer(kind).on_change(partial(self._on_template, kind))


def _standing(record: Obj | None) -> object:
    """The fields of a MemberCluster on which placement and Service imports depend."""
    if record is None:
        return None
    leaving = record['metadata'].get('deletionTimestamp')
    mapped = status_of(record).get('mappedCIDR')
    return record['spec'], labels_of(record), condition_is(record, 'Ready'), leaving, mapped
