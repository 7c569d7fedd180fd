"""Reconciles one template: its binding, its copies in the members, and its status."""

import math
from functools import partial

from kclient.confirm import read
from kclient.errors import NotFound
from kclient.informer import InformerSet
from kclient.queue import WorkQueue
from kcontrol.controller import CONTROLLER_INDEX, by_controller
from kcontrol.federation import bindings, capacity, copies, imports, namespaces, policies, statuses
from kcontrol.federation.bindings import Decision
from kcontrol.federation.hub import Hub, kind_entry, kinds_in
from kcontrol.federation.member import CONTAINERS, Member
from kcontrol.federation.model import Ref, Verdict, conditions, kind_of, replicas_of
from kcontrol.federation.overrides import override
from kcontrol.federation.workers import RETRY_CAP_S, Pending, filled
from kcore.contracts.federation import (
    BINDINGS,
    CLUSTER_OVERRIDES,
    CLUSTER_POLICIES,
    KEEP_ANNOTATION,
    MEMBERS,
    OVERRIDES,
    POLICIES,
    POLICY_ANNOTATION,
)
from kcore.meta.gvk import NAMESPACES, NODES, PERSISTENTVOLUMECLAIMS, PODS, REPLICASETS, Resource
from kcore.meta.objects import (
    Obj,
    annotations_of,
    condition_is,
    deleting,
    get_condition,
    namespace_of,
    owner_ref,
    spec_of,
    status_of,
    uid_of,
)
from kcore.meta.patch import PatchError, two_way_merge_patch

DEPENDENCY_INDEX = 'dependency'
STAY = CONTAINERS | {PERSISTENTVOLUMECLAIMS.qualified}
"""The resources whose copies stay in a member when the placement changes."""
UNFINISHED = 'status.phase!=Succeeded,status.phase!=Failed'
NO_POLICY = (
    f'no policy selects it, so its copies are not updated; remove its annotation {POLICY_ANNOTATION} to delete them'
)

Records = dict[str, Obj]


class Propagation:
    def __init__(self, hub: Hub, shared: InformerSet) -> None:
        """Set up the propagation of templates to members. `shared` holds the caches of the other controllers."""
        self._hub = hub
        self._c = hub.c
        self._shared = shared
        self.queue: WorkQueue[str] = WorkQueue(hub.c.env, base_s=0.05, cap_s=RETRY_CAP_S)
        self.kinds: dict[str, Resource] = {}
        """The watched kinds, by qualified name."""
        self._bindings = hub.c.informer(BINDINGS).store
        self._bindings.add_indexer(DEPENDENCY_INDEX, lambda binding: spec_of(binding).get('dependencies', ()))

    def is_template(self, obj: Obj) -> bool:
        """Whether the object is propagated to members.

        A finished Job is left to the hub's controller again, which applies its time to live.
        """
        if policies.is_local(obj) or statuses.is_finished(obj) or _runs_here(obj):
            return False
        return POLICY_ANNOTATION in annotations_of(obj) or self._policy(obj) is not None

    def _policy(self, obj: Obj) -> Obj | None:
        return policies.winner(self._hub.policies(POLICIES, CLUSTER_POLICIES, namespace_of(obj)), obj)

    def namespace(self, member: str, name: str) -> tuple[Obj | None, bool]:
        """The hub's namespace, and whether a policy places it in that member as a template. Raises Pending."""
        binding = self._bindings.get(bindings.binding_of(namespaces.ref_of(name)).key)
        return filled(self._c.informer(NAMESPACES)).get(name), member in bindings.running(spec_of(binding or {}))

    async def reconcile(self, key: str) -> None:
        qualified, namespace, name = key.split('/', 2)
        if qualified not in self.kinds:
            return
        c = self._c
        ref = Ref(self.kinds[qualified], namespace, name)
        template = filled(c.informer(ref.resource)).get(ref.key)
        records = self._hub.records()
        binding = self._bindings.get(bindings.binding_of(ref).key) or {}
        if template is None or deleting(template) or policies.is_local(template):
            await self._withdraw(ref, template, binding)
            return
        if binding and binding['spec']['resource'].get('uid') != uid_of(template):
            await c.delete(BINDINGS, binding)
            return
        policy = self._policy(template)
        if policy and (ref.resource, ref.key) in c.templates.in_work:
            raise Pending(key)
        if policy and _runs_here(template):
            c.event(template, 'Warning', 'NotPropagated', 'the Job started on the hub before a policy selected it')
            return
        self._hub.check_connected()
        decision = self._decide(ref, template, policy, spec_of(binding), records)
        if decision is None:
            await self._withdraw(ref, template, binding)
            return
        named = decision.spec.get('policy', '')
        if policy and annotations_of(template).get(POLICY_ANNOTATION) != named:
            await c.patch(ref.resource, template, {'metadata': {'annotations': {POLICY_ANNOTATION: named}}})
            return
        binding = await self._bind(ref, template, binding, decision.spec)
        await self._register(ref.resource, [records[n] for n in bindings.running(decision.spec) if n in records])
        errors = self._dispatch(ref, template, policy, decision.spec, records)
        if decision.again_s < math.inf:
            self.queue.add_after(key, decision.again_s)
        await self._gather(ref, template, binding, decision.scheduled, errors)

    def _decide(self, ref: Ref, template: Obj, policy: Obj | None, before: Obj, records: Records) -> Decision | None:
        """Decide where the object is placed; None if it is not a template."""
        users = self._bindings.by_index(DEPENDENCY_INDEX, str(ref))
        required = dict.fromkeys(name for user in users for name in bindings.running(user['spec']))
        kept = bindings.frozen(before, records)
        if policy and statuses.is_finished(template):
            decision = Decision(kept, (True, 'Finished', 'the Job has finished'))
        elif policy:
            decision = bindings.decide(
                template,
                policy,
                before,
                records,
                self._c.now(),
                room=partial(self._room, template),
                is_up=partial(self._is_up, ref),
            )
        elif users:
            decision = Decision({}, (True, 'Dependency', 'it follows the objects that refer to it'))
        elif POLICY_ANNOTATION in annotations_of(template):
            decision = Decision(kept, (False, 'NoPolicy', NO_POLICY))
        else:
            return None
        if users:
            decision.spec['requiredIn'] = bindings.entries(required)
        return decision

    def _room(self, template: Obj, name: str) -> int:
        member = self._hub.members[name]
        return capacity.room(
            template, filled(member.watch(NODES)).list(), filled(member.watch(PODS, UNFINISHED)).list()
        )

    def _is_up(self, ref: Ref, name: str, replicas: int | None) -> bool:
        member = self._hub.members.get(name)
        copy = member.copy(ref) if member else None
        return copy is not None and (replicas_of(copy) or 0) >= (replicas or 0) and statuses.health(copy) == 'Healthy'

    async def _bind(self, ref: Ref, template: Obj, binding: Obj, spec: Obj) -> Obj:
        owner = owner_ref(template, ref.resource)
        spec = spec | {'resource': {key: owner[key] for key in ('apiVersion', 'kind', 'name', 'uid')}, 'key': str(ref)}
        if not binding:
            return await self._c.create(BINDINGS, bindings.binding_of(ref).new({'ownerReferences': [owner]}, spec=spec))
        change = two_way_merge_patch(binding['spec'], spec)
        return await self._c.patch(BINDINGS, binding, {'spec': change}) if change else binding

    async def _register(self, resource: Resource, records: list[Obj]) -> None:
        for record in records:
            known = kinds_in(record)
            if resource not in known:
                kinds = [*(kind for kind in known if kind.qualified != resource.qualified), resource]
                await self._c.patch_status(MEMBERS, record, status_of(record) | {'kinds': [*map(kind_entry, kinds)]})

    def _dispatch(self, ref: Ref, template: Obj, policy: Obj | None, spec: Obj, records: Records) -> dict[str, str]:
        """Send the wanted copies to the members. Returns the reason for each member whose copy is not updated."""
        shares = bindings.running(spec)
        errors = {}
        options = spec_of(policy or {})
        frozen = policy is None and 'requiredIn' not in spec
        suspension = options.get('suspension', {})
        suspended = suspension.get('dispatchingOnClusters', {}).get('clusterNames', ())
        for name, record in records.items():
            member = self._hub.members.get(name)
            if member and deleting(record) and name not in shares:
                self._remove(ref, member, record)
            elif member is None or not condition_is(record, 'Ready'):
                errors[name] = 'the member is not ready'  # its copy stays, because its share may return
            elif frozen:
                errors[name] = 'no policy selects the template'
            elif suspension.get('dispatching') or name in suspended:
                errors[name] = 'dispatching is suspended'
            elif name not in shares:
                self._remove(ref, member, record)
            elif statuses.is_finished(template) and member.copy(ref) is None:
                errors[name] = 'a finished Job is not created again'
            else:
                try:
                    member.want(ref, self._render(ref, template, options, record, shares[name]))
                except PatchError as e:
                    errors[name] = str(e)
            if member and name in errors:
                member.leave_alone(ref)
        return errors

    def _render(self, ref: Ref, template: Obj, options: Obj, record: Obj, replicas: int | None) -> Obj:
        obj = copies.portable(ref, template)
        if replicas is not None:
            obj['spec']['replicas'] = replicas
        if options.get('preserveResourcesOnDeletion') or self._has_kept_user(ref):
            obj['metadata']['annotations'][KEEP_ANNOTATION] = 'true'
        known = self._hub.policies(OVERRIDES, CLUSTER_OVERRIDES, ref.namespace)
        missing = {*options.get('dependentOverrides', ())} - {policy['metadata']['name'] for policy in known}
        if missing:
            raise PatchError(f'the override policy {min(missing)} does not exist yet')
        for name, overriders in policies.overriders(known, template, record):
            try:
                obj = override(obj, overriders)
            except PatchError as e:
                raise PatchError(f'override policy {name}: {e}') from e
        annotations_of(obj).pop(copies.IMPORT_KEY, None)
        return obj

    def _has_kept_user(self, ref: Ref) -> bool:
        users = self._bindings.by_index(DEPENDENCY_INDEX, str(ref))
        return any(user['spec'].get('preserveResourcesOnDeletion') for user in users)

    def _remove(self, ref: Ref, member: Member, record: Obj) -> None:
        """Remove the copy from a member in which the template is no longer placed, unless it must stay."""
        stays = ref.resource.qualified in STAY or _keeps(record)
        if stays or not _was_sent(ref, record):
            member.leave_alone(ref)
        else:
            member.want(ref, None)

    async def _withdraw(self, ref: Ref, template: Obj | None, binding: Obj) -> None:
        """Withdraw the copies of an object that is deleted, or is no longer a template."""
        for name, record in self._hub.records().items():
            member = self._hub.members.get(name)
            if member is None or not _was_sent(ref, record):
                continue
            copy = member.copy(ref)
            if copy is not None and imports.key_for(copy):
                continue
            member.leave_alone(ref)
            if copy is None or KEEP_ANNOTATION in annotations_of(copy) or _keeps(record):
                continue
            if template is not None or deleting(record):
                self._remove(ref, member, record)
            elif await self._is_deleted(ref):
                member.want(ref, None)
        if binding:
            await self._c.delete(BINDINGS, binding)

    async def _is_deleted(self, ref: Ref) -> bool:
        """Whether the server confirms the object's deletion.

        The cache is also empty while the hub does not serve the kind, and that must not delete copies.
        """
        try:
            return await read(self._c.client, ref.resource, ref.name, ref.namespace or None) is None
        except NotFound:
            return False

    async def _gather(self, ref: Ref, template: Obj, binding: Obj, scheduled: Verdict, errors: dict[str, str]) -> None:
        c = self._c
        items = []
        found = []
        for name in sorted(bindings.running(binding['spec'])):
            item: Obj = {'clusterName': name, 'applied': False, 'health': 'Unknown'}
            error = errors.get(name)
            member = self._hub.members.get(name)
            if member and condition_is(c.get(MEMBERS, name) or {}, 'Ready'):
                filled(member.labelled(ref.resource))
                error = error or member.errors.get(ref)
                copy = member.copy(ref)
                if copy:
                    found.append(copy)
                    item |= {
                        'applied': member.is_current(ref),
                        'health': statuses.health(copy),
                        'status': status_of(copy),
                    }
            items.append(item | ({'applied': False, 'appliedMessage': error} if error else {}))
        complete = bool(items) and all(item['applied'] for item in items)
        failures = '; '.join(f'{i["clusterName"]}: {i["appliedMessage"]}' for i in items if 'appliedMessage' in i)
        if complete:
            reason = 'Applied'
        elif failures:
            reason = 'ApplyFailed'
        else:
            reason = 'Pending'
        applied = complete, reason, failures
        verdicts = {'Scheduled': scheduled, 'FullyApplied': applied}
        status = {'aggregatedStatus': items, 'conditions': conditions(binding, c.now(), **verdicts)}
        await c.patch_status(BINDINGS, binding, status)
        for kind, (holds, reason, message) in verdicts.items():
            if message and message != (get_condition(binding, kind) or {}).get('message'):
                c.event(template, 'Normal' if holds else 'Warning', kind if holds else reason, message)
        if not self.is_template(template):
            return
        gathered = statuses.gathered(template, found, c.now(), complete=complete)
        if not copies.contains(status_of(template), gathered):
            await c.patch(ref.resource, template, {'status': gathered}, subresource='status')
        if complete and kind_of(template) in statuses.COUNTERS and all(i['health'] == 'Healthy' for i in items):
            await self._stop_here(template)

    async def _stop_here(self, template: Obj) -> None:
        """Delete what the workload started on the hub before it became a template."""
        for resource in (REPLICASETS, PODS):
            store = filled(self._shared.get(resource, indexers={CONTROLLER_INDEX: by_controller}))
            for child in store.by_index(CONTROLLER_INDEX, uid_of(template)):
                if not deleting(child):
                    await self._c.delete(resource, child)


def _runs_here(obj: Obj) -> bool:
    """Whether the object is a Job that has started on the hub. It is not moved, since it would run twice."""
    return (
        kind_of(obj) == 'Job.batch' and 'startTime' in status_of(obj) and POLICY_ANNOTATION not in annotations_of(obj)
    )


def _keeps(record: Obj) -> bool:
    return deleting(record) and KEEP_ANNOTATION in annotations_of(record)


def _was_sent(ref: Ref, record: Obj) -> bool:
    return any(kind.qualified == ref.resource.qualified for kind in kinds_in(record))
