"""Completes `ipFamilyPolicy` and `ipFamilies` of a Service, and refuses what the cluster cannot give. Pure.

Source: pkg/registry/core/service/storage/alloc.go, initIPFamilyFields.
"""

from collections.abc import Iterator, Sequence

from kapi.registry.broken import invalid
from kapi.registry.strategy import Invalid
from kcore.ip import FAMILIES, family_of
from kcore.meta.objects import Obj

SINGLE = 'SingleStack'
REQUIRE = 'RequireDualStack'
_POLICY = 'spec.ipFamilyPolicy'
_LISTS = {'clusterIPs': ('cluster IP', 'cluster IPs'), 'ipFamilies': ('IP family', 'IP families')}
"""The fields with an item for each family, and the words for one and for several of their items."""


def complete(spec: Obj, before: Obj, configured: Sequence[str]) -> list[Invalid]:
    """Complete a Service's spec in place, and return the errors.

    before: the stored spec; empty at a create. configured: the cluster's families, the primary one first.
    """
    if spec.get('type') == 'ExternalName' or _still_prefers(spec, before):
        return []
    default = REQUIRE if _is_manual(spec) else SINGLE
    spec.setdefault('ipFamilyPolicy', before.get('ipFamilyPolicy') or default)
    policy: str = spec['ipFamilyPolicy']
    errors = [*_fit_to_policy(spec, before), *_infer_families(spec, configured)]
    if errors:
        return errors
    families = spec['ipFamilies'] = spec.get('ipFamilies') or [configured[0]]
    if _is_manual(spec):
        configured = [family.name for family in FAMILIES]
    if _request(spec) != _request(before):  # a stored request may be one that cannot be met
        errors += _unavailable(policy, families, configured)
    if policy != SINGLE:
        spec['ipFamilies'] = [*dict.fromkeys([*families, *configured])]
    return errors


def _still_prefers(spec: Obj, before: Obj) -> bool:
    """Whether an update leaves a preference for two families as it is. It then ignores what the cluster has now."""
    same = all(spec.get(key) == before.get(key) for key in ('type', 'ipFamilyPolicy', *_LISTS))
    return same and spec.get('ipFamilyPolicy') == 'PreferDualStack'


def _request(spec: Obj) -> tuple[object, ...]:
    return spec.get('ipFamilyPolicy'), spec.get('ipFamilies'), _is_manual(spec)


def _is_manual(spec: Obj) -> bool:
    """Whether the Service is headless and has no selector. Such a one may have endpoints of any IP family."""
    return spec.get('clusterIP') == 'None' and not spec.get('selector')


def _fit_to_policy(spec: Obj, before: Obj) -> Iterator[Invalid]:
    """Drop the second family of a Service that becomes single-stack. Only the policy adds or releases a family."""
    policy = spec['ipFamilyPolicy']
    for key, (one, several) in _LISTS.items():
        items = spec.get(key) or []
        if policy != SINGLE:
            if 0 < len(items) < len(before.get(key) or ()):
                yield invalid(_POLICY, policy, f"must be 'SingleStack' to release the secondary {one}")
        elif items == before.get(key):
            spec[key] = items[:1]
        elif len(items) > 1:
            why = f"must be 'RequireDualStack' or 'PreferDualStack' when multiple {several} are specified"
            yield invalid(_POLICY, policy, why)


def _infer_families(spec: Obj, configured: Sequence[str]) -> Iterator[Invalid]:
    """Add the family of each cluster IP for which the Service names none."""
    addresses = spec.get('clusterIPs') or []
    for i, address in enumerate(addresses):
        named = spec.get('ipFamilies') or []
        if i < len(named) or address == 'None':
            continue
        family = family_of(address).name
        if family in configured:
            spec['ipFamilies'] = [*named, family]
        else:
            yield invalid(f'spec.clusterIPs[{i}]', addresses, f'{family} is not configured on this cluster')


def _unavailable(policy: str, families: Sequence[str], configured: Sequence[str]) -> Iterator[Invalid]:
    if policy == REQUIRE and len(configured) < len(FAMILIES):
        yield invalid(_POLICY, policy, 'this cluster is not configured for dual-stack services')
    for i, family in enumerate(families):
        if family not in configured:
            yield invalid(f'spec.ipFamilies[{i}]', family, 'not configured on this cluster')
