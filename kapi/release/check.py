"""Finds the stored objects that another Kubernetes release would refuse or deprecate, by that release's validation."""

from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import chain
from typing import Literal, NamedTuple

from kapi.admission.plugins.pod_security import enforced_violations
from kapi.admission.podsecurity.settings import PodSecuritySettings
from kapi.admission.podsecurity.templates import RESOURCES_WITH_TEMPLATES, template_of
from kapi.kinds.podspec.annotated import MIRROR_ANNOTATION
from kapi.registry.catalog import key_prefix
from kapi.registry.kind import Kind
from kapi.release.clients import DeprecatedUses
from kapi.storage.cache import Cache
from kapi.storage.codec import decode
from kapi.storage.scans import cost_of
from kcore.env import Disk
from kcore.features.gates import Gates
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, annotations_of, controller_of, key_of, namespace_of
from kcore.meta.podrefs import api_reference
from kcore.pacing import Pacer

Verdict = Literal['refused', 'deprecated', 'warning', 'broken']
CHECK_FACTOR = 8
"""How many times dearer than decoding an object it is to validate it for two releases."""
_COMPONENT_USERS = ('system:kube-', 'system:node:', 'system:apiserver', 'kubeling:')
_COMPONENT_MANAGERS = frozenset({'kube-apiserver', 'kube-controller-manager', 'kubeling-controller-manager'})
_STAMPED = frozenset({'Pod', 'ReplicaSet', 'Job'})
"""The kinds that controllers make from a template. Their problems are reported for the template's owner instead."""
_OWNERS = ('apps/v1', 'batch/v1', 'v1')
_STREAMS = ('pods/attach', 'pods/exec', 'pods/portforward')


class ReleaseFinding(NamedTuple):
    verdict: Verdict
    subject: str
    """The subject of the finding: an object as `KIND NAMESPACE/NAME`, or a client as `user NAME`."""
    clients: list[str]
    """The object's field managers, or for a finding about a user, the programs that sent the requests."""
    message: str


async def of_objects(
    cache: Cache, kinds: Iterable[Kind], target: Gates, disk: Disk, security: PodSecuritySettings
) -> AsyncIterator[ReleaseFinding]:
    """Check all stored objects of `kinds` against the `target` release. The kinds must have the present gates."""
    pacer = Pacer()
    for kind in kinds:
        if kind.alias is not None or kind.resource.kind == 'Event' or 'watch' not in kind.verbs:
            continue
        later = kind.under(target)
        for entry in [*cache.resource(key_prefix(kind.resource)).entries.values()]:
            obj = decode(entry.value, entry.rv)
            if obj.get('apiVersion') == kind.resource.api_version and not _is_stamped(obj):
                lazy = chain(_verdicts(obj, kind, later), _of_pods(obj, kind, target, cache, security))
                found = await disk.offload(list, lazy) if kind.strategy.is_slow_to_validate(obj) else list(lazy)
                for verdict, message in found:
                    yield ReleaseFinding(verdict, f'{kind.resource.kind} {key_of(obj)}', _managers(obj), message)
            await pacer.spend(CHECK_FACTOR * cost_of(entry))


def of_clients(uses: DeprecatedUses, later: Iterable[Kind]) -> Iterator[ReleaseFinding]:
    """The findings on the clients of kinds that are deprecated or missing in `later`, the target's built-in kinds."""
    warnings = {kind.resource: kind.deprecation for kind in later}
    for use, count in sorted(uses.requests.items(), key=lambda item: item[0].user):
        warning = warnings.get(use.resource)
        what = f'{use.resource.api_version} {use.resource.kind}'
        if warning != '' and not use.user.startswith(_COMPONENT_USERS):
            problem = warning or f'{what} is not served'
            noun = 'request' if count == 1 else 'requests'
            message = f'{problem} ({count} {noun})'
            yield ReleaseFinding('deprecated' if warning else 'refused', f'user {use.user}', [use.agent], message)


def _verdicts(obj: Obj, kind: Kind, later: Kind) -> Iterator[tuple[Verdict, str]]:
    """The errors and warnings that the target release would newly give if the object were created again.

    Its manifest or its controller may do that at any time.
    """
    now = kind.strategy
    then = later.strategy
    errors = [*then.validate(obj, None)]
    if errors:
        known = {error.field for error in now.validate(obj, None)}  # fields, because a message may be reworded
        yield from (('refused', f'{e.field}: {e.message}') for e in errors if e.field not in known)
    warnings = [*then.warnings(obj, None)]
    if warnings:
        known = {text.partition(': ')[0] for text in now.warnings(obj, None)} | {error.field for error in errors}
        for text in warnings:
            if 'deprecated' in text or text.partition(': ')[0] not in known:
                yield 'deprecated' if 'deprecated' in text else 'warning', text
    if later.deprecation and not (later.gate or later.edition or _COMPONENT_MANAGERS.issuperset(_managers(obj))):
        yield 'deprecated', later.deprecation
    if kind.resource.kind in {'Role', 'ClusterRole'}:
        yield from _lost_streams(obj, now.gates, then.gates)


def _of_pods(
    obj: Obj, kind: Kind, target: Gates, cache: Cache, security: PodSecuritySettings
) -> Iterator[tuple[Verdict, str]]:
    """What admission and the nodes would newly refuse of a pod or a template."""
    r = kind.resource
    now = kind.strategy.gates
    if r != PODS and (r.group, r.plural) not in RESOURCES_WITH_TEMPLATES:
        return
    pod = obj if r == PODS else template_of(obj)
    namespace = cache.peek(f'/registry/namespaces/{namespace_of(obj)}')
    if namespace:
        before, after = (enforced_violations(security, namespace.obj, pod, gates) for gates in (now, target))
        yield from (('refused', f'violates {text}') for text in after if text not in before)
    is_static = r == PODS and MIRROR_ANNOTATION in annotations_of(obj)
    if is_static and _opens('PreventStaticPodAPIReferences', now, target):
        what = api_reference(pod['spec'])
        if what:
            yield 'refused', f'its node will stop this static pod, because it refers to {what}'


def _opens(gate: str, now: Gates, then: Gates) -> bool:
    return then.is_enabled(gate) and not now.is_enabled(gate)


def _lost_streams(role: Obj, now: Gates, then: Gates) -> Iterator[tuple[Verdict, str]]:
    for name in _STREAMS if _opens('AuthorizePodWebsocketUpgradeCreatePermission', now, then) else ():
        rules = [rule for rule in role.get('rules') or () if name in rule.get('resources', ())]
        verbs = {verb for rule in rules for verb in rule['verbs']}
        if 'get' in verbs and verbs.isdisjoint({'create', '*'}):
            yield 'refused', f'{name} needs the verb create, also over WebSocket; this role has only get'


def _is_stamped(obj: Obj) -> bool:
    return obj['kind'] in _STAMPED and (controller_of(obj) or {}).get('apiVersion') in _OWNERS


def _managers(obj: Obj) -> list[str]:
    entries = obj['metadata'].get('managedFields') or ()
    return sorted({entry.get('manager', '') for entry in entries if not entry.get('subresource')})
