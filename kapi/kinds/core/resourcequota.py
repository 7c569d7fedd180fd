"""ResourceQuota: how much a namespace may hold."""

from collections.abc import Collection
from datetime import datetime

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import IMMUTABLE, Field
from kapi.kinds.printing import AGE
from kapi.kinds.resources import (
    CONTAINER_RESOURCES,
    check_amount,
    is_quota_resource,
    normalize_resources,
    resource_name,
)
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.features import ungated
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

_PODS = frozenset({'pods', 'cpu', 'memory', 'requests.cpu', 'requests.memory', 'limits.cpu', 'limits.memory'})
SCOPES = {
    'BestEffort': frozenset({'pods'}),
    'CrossNamespacePodAffinity': _PODS,
    'NotBestEffort': _PODS,
    'NotTerminating': _PODS,
    'PriorityClass': _PODS,
    'Terminating': _PODS,
    'VolumeAttributesClass': frozenset({'persistentvolumeclaims', 'requests.storage'}),
}
"""Which of the standard resources each scope may limit. Source: pkg/apis/core/helper."""
_CONFLICTING = ({'BestEffort', 'NotBestEffort'}, {'Terminating', 'NotTerminating'})
_VALUED = frozenset({'PriorityClass', 'VolumeAttributesClass'})
"""The quota scopes that select by class name. The other scopes take no values."""


class ResourceQuotaStrategy(PlainStrategy):
    rechecks_name = False
    returns_deleted_object = True

    def default(self, obj: Obj) -> None:
        for path in ('spec.hard', 'status.hard', 'status.used'):
            normalize_resources(get_path(obj, path))

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        scopes = spec['scopes']
        requirements = spec['scopeSelector']['matchExpressions']
        _amounts(spec['hard'])
        if set(scopes.value or ()) - SCOPES.keys():
            scopes.invalid('unsupported scope')
        _scopes(scopes, set(scopes.value or ()), spec['hard'])
        _scopes(requirements, {requirement.get('scopeName') for requirement in requirements}, spec['hard'])
        for requirement in requirements:
            _requirement(requirements.holding(requirement.value))  # upstream's paths have no index

    def check_update(self, obj: Field) -> None:
        scopes = obj['spec']['scopes']
        if set(scopes.value or ()) != set(scopes.old or ()):
            scopes.invalid(IMMUTABLE)

    def check_status(self, status: Field) -> None:
        for amounts in status.present('hard', 'used'):
            _amounts(amounts, spared=status.parent['spec']['hard'].value or ())

    def warn(self, obj: Field) -> None:
        if obj.old is not None or not self.gates.is_enabled(ungated.QUOTA_REQUESTS_WARNING):
            return
        hard = obj['spec']['hard']
        for name in CONTAINER_RESOURCES:
            limit = hard[f'limits.{name}']
            for request in hard.present(f'requests.{name}', *(() if name == 'ephemeral-storage' else (name,)))[:1]:
                if limit.given and request.amount > limit.amount:
                    amounts = [f'{field.key} ({field.value})' for field in (request, limit)]
                    obj.warn('ResourceQuota {} should be less than {}'.format(*amounts))


def _amounts(amounts: Field, spared: Collection[str] = ()) -> None:
    """Validate a quota's amounts.

    The status repeats the entries of the spec, which are `spared` because they may be older than a rule.
    """
    for entry in amounts.entries():
        if entry.key in spared and entry.amount >= 0:
            continue
        check_amount(entry)
        entry.holding(entry.key).matches(resource_name)
        if '/' not in entry.key and not is_quota_resource(entry.key):
            entry.holding(entry.key).invalid('must be a standard resource for quota')


def _scopes(field: Field, scopes: set[str], hard: Field) -> None:
    limited = set(filter(is_quota_resource, hard.value or ()))
    if any(limited - SCOPES[scope] for scope in SCOPES.keys() & scopes):
        field.invalid('unsupported scope applied to resource')
    if any(pair <= scopes for pair in _CONFLICTING):
        field.invalid('conflicting scopes')


def _requirement(requirement: Field) -> None:
    operator = requirement['operator']
    values = requirement['values']
    if requirement.get('scopeName') not in SCOPES:
        requirement['scopeName'].invalid('unsupported scope')
    elif requirement.get('scopeName') not in _VALUED and operator.value != 'Exists':
        listed = ', '.join(
            f'ResourceQuotaScope{s}' for s in ('Terminating', 'NotTerminating', 'BestEffort', 'NotBestEffort')
        )
        operator.invalid(
            f"must be 'Exists' when scope is any of {listed} or ResourceQuotaScopeCrossNamespacePodAffinity"
        )
    if operator.value in {'In', 'NotIn'}:
        values.require("must be at least one value when `operator` is 'In' or 'NotIn' for scope selector")
    elif operator.value not in {'Exists', 'DoesNotExist'}:
        operator.invalid('not a valid selector operator')
    elif values:
        values.invalid("must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector")


def _used(limits: bool) -> PrinterColumn:
    def cell(obj: Obj, _now: datetime) -> str:
        hard = get_path(obj, 'status.hard') or {}
        used = get_path(obj, 'status.used') or {}
        return ', '.join(
            f'{name}: {used.get(name, "0")}/{hard[name]}'
            for name in sorted(hard)
            if name.startswith('limits.') == limits
        )

    return PrinterColumn('Limit' if limits else 'Request', cell, description='Used, of what is allowed.')


KIND = Kind(
    resource=Resource('', 'v1', 'resourcequotas', 'ResourceQuota'),
    strategy=ResourceQuotaStrategy(),
    short=('quota',),
    subresources=(StatusSubresource(),),
    columns=(_used(limits=False), _used(limits=True), AGE),
)
