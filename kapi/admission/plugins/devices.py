"""Admission rules for device resources that depend on the time, the namespace or the user.

Upstream has them in its defaults and strategies.
Source: pkg/registry/resource/{utils,resourceclaim/strategy,devicetaintrule/strategy}.go.
"""

from collections.abc import AsyncIterator, Iterator

from kapi.admission.chain import Attributes, Operation, Plugin, look_up
from kapi.authz import union
from kapi.errors import InvalidObject
from kapi.registry.broken import forbidden
from kapi.registry.options import WriteOptions
from kapi.registry.strategy import Invalid
from kapi.storage.cache import Cache
from kcore.env import Env
from kcore.features.gates import Gates
from kcore.meta.devices import (
    DEVICETAINTRULES,
    RESOURCE_GROUP,
    RESOURCECLAIMS,
    RESOURCECLAIMTEMPLATES,
    RESOURCESLICES,
    results_of,
    share_of,
)
from kcore.meta.objects import Obj, get_path, labels_of, spec_of, status_of
from kcore.meta.times import format_time

ADMIN_LABEL = 'resource.kubernetes.io/admin-access'
NODE_OF_TOKEN = 'authentication.kubernetes.io/node-name'  # noqa: S105 — a key


class DeviceTaintTimes(Plugin):
    """Dates a taint without `timeAdded`, and a rule's taint whose effect changes. Tolerations count from that time."""

    name = 'DeviceTaintTimes'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({(RESOURCE_GROUP, RESOURCESLICES.plural), (RESOURCE_GROUP, DEVICETAINTRULES.plural)})
    subresources = frozenset({''})

    def __init__(self, env: Env) -> None:
        self._clock = env.clock

    async def mutate(self, a: Attributes) -> None:
        spec = spec_of(a.obj or {})
        now = format_time(self._clock.wall())
        taints = [taint for device in spec.get('devices') or () for taint in device.get('taints') or ()]
        taint = spec.get('taint')
        if taint is not None:
            taints.append(taint)
            before = spec_of(a.old or {}).get('taint') or {}
            if taint.get('effect') != before.get('effect') and taint.get('timeAdded') == before.get('timeAdded'):
                taint['timeAdded'] = now
        for taint in taints:
            taint['timeAdded'] = taint.get('timeAdded') or now


class DeviceRights(Plugin):
    """Checks the permissions for writes to ResourceClaims.

    Admin access needs a label on the namespace, and each part of a claim's status needs its own right.
    """

    name = 'DeviceRights'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({(RESOURCE_GROUP, RESOURCECLAIMS.plural), (RESOURCE_GROUP, RESOURCECLAIMTEMPLATES.plural)})

    def __init__(self, cache: Cache, authz: union.Authorizers, gates: Gates) -> None:
        self._cache = cache
        self._authz = authz
        self._by_parts = gates.is_enabled('DRAResourceClaimGranularStatusAuthorization')

    async def validate(self, a: Attributes) -> None:
        new = a.obj or {}
        errors = []
        path = next(_new_admin_access(new, a.old), None)
        if path:
            namespace = await look_up(self._cache, f'/registry/namespaces/{a.namespace}')
            if labels_of(namespace or {}).get(ADMIN_LABEL) != 'true':
                why = f'admin access to devices requires the `{ADMIN_LABEL}: true` label on the containing namespace'
                errors.append(forbidden(path, why))
        if self._by_parts and a.subresource == 'status':
            errors += [error async for error in self._missing_rights(a, status_of(new), status_of(a.old or {}))]
        if errors:
            raise InvalidObject(a.kind.resource.kind, RESOURCE_GROUP, a.name, errors)

    async def _missing_rights(self, a: Attributes, new: Obj, old: Obj) -> AsyncIterator[Invalid]:
        verb = 'patch' if isinstance(a.request_options, WriteOptions) and a.request_options.patches else 'update'
        question = union.AccessRequest(a.user, verb, RESOURCE_GROUP, 'v1', RESOURCECLAIMS.plural, 'binding')
        binds = any(new.get(key) != old.get(key) for key in ('allocation', 'reservedFor'))
        refusal = await self._refusal(question) if binds else None
        if refusal:
            right = f'resource="resourceclaims/binding", verb="{verb}" permission'
            why = f'changing status.allocation or status.reservedFor requires {right}: {refusal}'
            yield forbidden('status.allocation', why)
        if 'allocation' not in new:  # the devices' reports go with the allocation
            return
        verbs = [f'arbitrary-node:{verb}']
        if _runs_beside(a, new['allocation']):
            verbs.insert(0, f'associated-node:{verb}')
        for driver in _changed_drivers(new, old):
            about = question._replace(subresource='driver', namespace=a.namespace, name=driver)
            refusals = [await self._refusal(about._replace(verb=one)) for one in verbs]
            if all(refusals):
                right = f'resource="resourceclaims/driver", verb="[{" ".join(verbs)}]" permission'
                yield forbidden('status.devices', f'changing status.devices requires {right}: {refusals[0]}')

    async def _refusal(self, question: union.AccessRequest) -> str:
        decision = await self._authz.decide(question)
        return '' if decision.verdict == 'allow' else str(union.forbidden(question, decision.reason))


def _new_admin_access(new: Obj, old: Obj | None) -> Iterator[str]:
    """The paths at which a write asks for admin access or grants it, as upstream names them."""
    if old is None:
        requests = get_path(spec_of(new).get('spec') or spec_of(new), 'devices.requests') or ()
        asking = (n for n, request in enumerate(requests) if get_path(request, 'exactly.adminAccess'))
        yield from (f'spec.devices.requests[{n}].adminAccess' for n in asking)
    elif not any(result.get('adminAccess') for result in results_of(old)):
        granted = (n for n, result in enumerate(results_of(new)) if result.get('adminAccess'))
        yield from (f'status.allocation.devices.results[{n}].adminAccess' for n in granted)


def _changed_drivers(new: Obj, old: Obj) -> list[str]:
    after, before = ({share_of(report): report for report in status.get('devices') or ()} for status in (new, old))
    return sorted({share[0] for share in after | before if after.get(share) != before.get(share)})


def _runs_beside(a: Attributes, allocation: Obj) -> bool:
    """Whether the user is the service account of a pod on the one node that has the allocated devices."""
    nodes = list(a.user.extra.get(NODE_OF_TOKEN, ()))
    only = {'nodeSelectorTerms': [{'matchFields': [{'key': 'metadata.name', 'operator': 'In', 'values': nodes}]}]}
    return a.user.name.startswith('system:serviceaccount:') and allocation.get('nodeSelector') == only
