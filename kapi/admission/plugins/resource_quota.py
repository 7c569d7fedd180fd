"""ResourceQuota: a namespace never exceeds its quotas, even under concurrent writes.

The arithmetic is in `kcore/meta/quota.py`, the books are kept in `kapi/admission/quota`. Runs last, so that nothing
else can refuse after a place was taken. Source: plugin/pkg/admission/resourcequota.
"""

from collections.abc import Mapping
from decimal import Decimal
from functools import partial

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.admission.quota.ledger import QUOTAS, Exceeded, Ledger, QuotaCharge, uncounted
from kapi.registry.catalog import key_prefix
from kapi.storage.cache import Cache
from kcore.env import Env
from kcore.features.gates import Gates
from kcore.meta.objects import Obj, spec_of
from kcore.meta.quota import DEVICE_CLAIMS, Amounts, ExtendedDevices, in_scope, usage_of


class ResourceQuota(Plugin):
    name = 'ResourceQuota'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    subresources = frozenset({'', 'resize'})

    def __init__(self, cache: Cache, env: Env, gates: Gates, *, follows_status: bool = False) -> None:
        """With `follows_status`, a quota acts by what its controller has written, as upstream's does.

        It then has the limits of its status, and refuses what has not been counted yet.
        """
        self._follows_status = follows_status
        self._ledger = Ledger(cache, env, gates, follows_status=follows_status)
        self.configuration = cache.resource(QUOTAS)

    async def validate(self, a: Attributes) -> None:
        """Charge what the write adds to each quota whose scopes select the object. One full quota refuses it."""
        if not a.namespace or a.obj is None:
            return
        quotas = self._ledger.quotas(a.namespace)
        if not quotas:
            return
        resource = a.kind.storage or a.kind.resource
        name = resource.qualified
        for quota in sorted(quotas, key=lambda q: str(q['metadata']['name'])):
            hard = self._ledger.limits(quota)
            if not in_scope(quota, name, a.obj):
                continue
            # An update pays the difference. One that moves the object into the quota's scopes pays for all of it.
            counted = a.old if a.old is not None and in_scope(quota, name, a.old) else None
            added = _added(name, a.obj, counted, self._ledger.extended(quota) if name == DEVICE_CLAIMS else None)
            change = QuotaCharge(resource, f'{key_prefix(resource)}{a.namespace}/{a.name}', added)
            if name == 'pods' and _may_change_usage(a.old, a.obj, a.subresource):
                # Under a quota of CPU or memory each container must state its amount, or it would run for free.
                _insist(a, quota['metadata']['name'], _missing(hard, spec_of(a.obj)))
            adds_usage = any(what in hard and amount > 0 for what, amount in change.amounts.items())
            if not adds_usage:  # it passes even if the namespace is already over its quota
                continue
            unknown = sorted(uncounted(quota) & added.keys()) if self._follows_status else []
            if unknown:
                raise a.forbidden(
                    f'status unknown for quota: {quota["metadata"]["name"]}, resources: {",".join(unknown)}'
                )
            key = f'{QUOTAS}{a.namespace}/{quota["metadata"]["name"]}'
            try:
                reservation = await self._ledger.reserve(key, change, dry_run=a.dry_run)
            except Exceeded as e:
                raise a.forbidden(str(e)) from None
            if reservation is not None:
                a.rollbacks.append(partial(self._ledger.give_back, key, reservation))


def _may_change_usage(old: Obj | None, pod: Obj, subresource: str) -> bool:
    """Whether a write creates a pod, resizes it, or changes its scope. Source: evaluator/core/pods.go, Handles."""
    return old is None or bool(subresource) or _is_terminating(old) != _is_terminating(pod)


def _is_terminating(pod: Obj) -> bool:
    """Whether a pod is in the scope Terminating, which means that it has a deadline."""
    return 'activeDeadlineSeconds' in spec_of(pod)


def _added(resource: str, obj: Obj, counted: Obj | None, extended: ExtendedDevices | None) -> Amounts:
    """The amounts that the write adds to a quota's usage.

    `counted` is the stored object, if the quota's scopes select it.
    """
    old = usage_of(resource, counted, extended) if counted is not None else {}
    return {name: amount - old.get(name, Decimal(0)) for name, amount in usage_of(resource, obj, extended).items()}


def _insist(a: Attributes, quota: str, lacking: dict[str, list[str]]) -> None:
    if lacking:
        listed = '; '.join(f'{name} for: {",".join(sorted(who))}' for name, who in sorted(lacking.items()))
        raise a.forbidden(f'failed quota: {quota}: must specify {listed}')


def _missing(hard: Mapping[str, str], spec: Obj) -> dict[str, list[str]]:
    """The names of the containers that lack each compute resource which the quota limits, by resource."""
    found: dict[str, list[str]] = {}
    for name in () if spec.get('resources') else hard:
        side, _, resource = name.rpartition('.')
        resource = resource if side else name
        if side not in {'', 'requests', 'limits'} or resource not in {'cpu', 'memory'}:
            continue
        for container in [*(spec.get('containers') or ()), *(spec.get('initContainers') or ())]:
            if resource not in ((container.get('resources') or {}).get(side or 'requests') or {}):
                found.setdefault(name, []).append(container.get('name', ''))
    return found
