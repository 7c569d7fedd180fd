"""The spec of a ResourceBinding, which records where a template is placed. Pure."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from kcontrol.federation import placement
from kcontrol.federation.model import Ref, Verdict, digest, pod_spec_of, replicas_of
from kcontrol.federation.placement import Shares, Unschedulable
from kcore.contracts.federation import BINDINGS, NAMESPACE
from kcore.meta.objects import Obj, condition_is, deleting, get_path, name_of, namespace_of
from kcore.meta.podrefs import objects_used_by
from kcore.meta.times import format_time, parse_time

GRACE = timedelta(minutes=5)
"""The longest time that a member cluster keeps running replicas which have moved to other members."""
RETRY_S = 30.0
_BUILT_IN = re.compile(r'[a-z]*|.*\.k8s\.io')


@dataclass(frozen=True, slots=True)
class Decision:
    spec: Obj
    scheduled: Verdict
    again_s: float = float('inf')


def binding_of(ref: Ref) -> Ref:
    """The name of an object's ResourceBinding: NAME-KIND, with a hash where that could be invalid or ambiguous."""
    name = f'{ref.name}-{ref.resource.kind.lower()}'
    plain = re.sub(r'[^a-z0-9-]', '-', name).lstrip('-')[:200]
    if plain != name or not _BUILT_IN.fullmatch(ref.resource.group):
        name = f'{plain}-{digest(str(ref))}'
    return Ref(BINDINGS, ref.namespace or NAMESPACE, name)


def entries(shares: Shares) -> list[Obj]:
    return [{'name': name} | ({} if count is None else {'replicas': count}) for name, count in sorted(shares.items())]


def shares_in(spec: Obj, field: str = 'clusters') -> Shares:
    return {entry['name']: entry.get('replicas') for entry in spec.get(field, ())}


def running(spec: Obj) -> Shares:
    """The replicas that the members run now: their shares, or more while a share moves."""
    return shares_in(spec, 'requiredIn') | shares_in(spec) | shares_in(spec, 'evicting')


def frozen(spec: Obj, records: Mapping[str, Obj]) -> Obj:
    """A binding's spec with its placement kept as it is, except that members which are leaving are removed."""
    staying = [e for e in spec.get('clusters', ()) if e['name'] in records and not deleting(records[e['name']])]
    passing = ('requiredIn', 'evicting', 'evictAt', 'inputs')
    return {key: value for key, value in spec.items() if key not in passing} | {'clusters': staying}


def dependencies(template: Obj) -> Iterable[str]:
    spec = pod_spec_of(template)
    named = objects_used_by(spec, '') | {('serviceaccounts', spec.get('serviceAccountName', ''))}
    if template['kind'] == 'Ingress':
        named |= {('secrets', tls.get('secretName', '')) for tls in get_path(template, 'spec.tls') or ()}
    return sorted(f'{plural}/{namespace_of(template)}/{name}' for plural, name in named if name)


def decide(
    template: Obj,
    policy: Obj,
    before: Obj,
    records: Mapping[str, Obj],
    now: datetime,
    *,
    room: Callable[[str], int],
    is_up: Callable[[str, int | None], bool],
) -> Decision:
    """Decide where a template is placed.

    `before` is the binding's spec so far, and `is_up` says whether a member runs a given number of replicas.
    """
    rules = policy['spec'].get('placement', {})
    replicas = replicas_of(template)
    held = shares_in(before)
    left_s = {
        name: placement.tolerated_s(template, rules, record, now, placed=name in held)
        for name, record in records.items()
    }
    waits = [float('inf'), *filter(None, left_s.values())]
    spec: Obj = {'policy': f'{policy["kind"]}/{name_of(policy)}'} | ({} if replicas is None else {'replicas': replicas})

    def known_room(name: str) -> int:
        return room(name) if condition_is(records[name], 'Ready') else held[name] or 0

    try:
        weights = placement.candidates(rules, [record for name, record in records.items() if left_s[name]])
        inputs = digest([rules, weights, replicas])  # free capacity alone moves no replicas
        shares = held if inputs == before.get('inputs') else placement.assign(rules, weights, replicas, known_room)
        spec['inputs'] = inputs
        scheduled = (True, 'Success', describe(shares))
    except Unschedulable as e:
        shares = shares_in(frozen(before, records))
        scheduled = False, 'NoClusterFit', str(e)
        waits.append(RETRY_S)
    spec['clusters'] = entries(shares)
    if policy['spec'].get('propagateDeps'):
        spec['dependencies'] = dependencies(template)
        spec['preserveResourcesOnDeletion'] = policy['spec'].get('preserveResourcesOnDeletion', False)
    surplus = {
        name: count
        for name, count in (held | shares_in(before, 'evicting')).items()
        if condition_is(records.get(name, {}), 'Ready') and (name not in shares or (count or 0) > (shares[name] or 0))
    }
    until = parse_time(before['evictAt']) if 'evictAt' in before else now + GRACE
    growing = [share for share in shares.items() if share[0] not in surplus and not is_up(*share)]
    if surplus and growing and now < until and replicas == before.get('replicas'):
        spec |= {'evicting': entries(surplus), 'evictAt': format_time(until)}
        waits.append((until - now).total_seconds())
    return Decision(spec, scheduled, min(waits))


def describe(shares: Shares) -> str:
    return 'placed on ' + ', '.join(name if count is None else f'{name} ({count})' for name, count in shares.items())
