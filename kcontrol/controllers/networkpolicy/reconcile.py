"""Two controllers: one keeps the EndpointSlices of peer groups, one marks policies that miss some of their pods."""

import contextlib
from collections.abc import Iterable

from kclient.errors import AlreadyExists
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.networkpolicy.plan import addresses_of, slices
from kcontrol.scheduler.terms import IN_NAMESPACE, SelectorIndex
from kcontrol.selecting import keys_selecting, objects_matching
from kcore.contracts.peers import (
    NAMESPACE,
    NOT_ENFORCED,
    OWN_NETWORK,
    PEER_GROUP_LABEL,
    Group,
    built_in,
    group_of,
    groups_of,
    selector_of,
)
from kcore.meta.gvk import ENDPOINTSLICES, NAMESPACES, NETWORKPOLICIES, PODS
from kcore.meta.names import NAME_LABEL
from kcore.meta.objects import Obj, annotations_of, condition_is, labels_of, name_of, namespace_of

ANNOTATION = 'kubeling.dev/not-enforced'
"""The annotation of a policy that is not enforced.

`kubectl describe` prints a policy's annotations, but not its events.
"""
PODS_NAMED = 5


class _Groups:
    """The peer groups of all NetworkPolicies, indexed by the labels that their pods and namespaces must have."""

    def __init__(self) -> None:
        self.by_namespace = SelectorIndex[str, Group]()
        self.by_pod = SelectorIndex[str, Group]()

    def add(self, name: str, group: Group) -> None:
        self.discard(name)
        self.by_namespace.put(name, group.namespaces.needs, group)
        home = [(IN_NAMESPACE, value) for key, value in group.namespaces.needs if key == NAME_LABEL]
        self.by_pod.put(name, group.pods.needs + home, group)

    def discard(self, name: str) -> None:
        self.by_namespace.discard(name)
        self.by_pod.discard(name)


def _groups(c: Ctx) -> _Groups:
    groups: _Groups = c.state.get('groups') or c.state.setdefault('groups', _Groups())
    return groups


def _on_policy(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    found = {group.name: group for policy in (old, new) if policy for group in groups_of(policy)}
    for name, group in found.items():
        _groups(c).add(name, group)
    return found


def _on_pod(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    if not _groups(c).by_pod or (old and new and _as_peer(old) == _as_peer(new)):
        return
    for pod in filter(addresses_of, filter(None, (old, new))):
        namespace = namespace_of(pod)
        labels = labels_of(pod)
        for name, group in _groups(c).by_pod.candidates({**labels, IN_NAMESPACE: namespace}):
            if group.pods.matches(labels) and group.namespaces.matches(labels_of(c.get(NAMESPACES, namespace) or {})):
                yield name


def _as_peer(pod: Obj) -> object:
    return addresses_of(pod), labels_of(pod)


def _on_namespace(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    if old and new and labels_of(old) == labels_of(new):
        return
    for labels in map(labels_of, filter(None, (old, new))):
        yield from (name for name, g in _groups(c).by_namespace.candidates(labels) if g.namespaces.matches(labels))


def _on_slice(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return [name for piece in (old, new) if piece for name in group_of(piece)]


@controller(
    'networkpolicypeers',
    primary=NAMESPACES,
    concerns=_on_namespace,
    workers=4,
    watches=[
        Watching(NETWORKPOLICIES, _on_policy, {PEER_GROUP_LABEL: lambda policy: {g.name for g in groups_of(policy)}}),
        Watching(PODS, _on_pod),
        Watching(ENDPOINTSLICES, _on_slice, {PEER_GROUP_LABEL: group_of}),
    ],
)
async def publish(c: Ctx, key: str) -> Result | None:
    """Keep the EndpointSlices of one peer group up to date. `key` is the group's name."""
    if not c.informer(NETWORKPOLICIES).store.by_index(PEER_GROUP_LABEL, key):
        _groups(c).discard(key)
    group = _groups(c).by_pod.get(key)
    pods = [*_candidates(c, group)] if group else []
    c.pace(key, len(pods))
    held = {name_of(piece): piece for piece in c.informer(ENDPOINTSLICES).store.by_index(PEER_GROUP_LABEL, key)}
    for wanted in slices(group, pods) if group else ():
        piece = held.pop(name_of(wanted), None)
        if piece is None:
            with contextlib.suppress(AlreadyExists):  # the cache will show it, which queues the key again
                await c.create(ENDPOINTSLICES, wanted)
        elif [{'addresses': e['addresses']} for e in piece.get('endpoints') or ()] != wanted['endpoints']:
            await c.patch(ENDPOINTSLICES, piece, {'endpoints': wanted['endpoints']}, conditional=False)
    for piece in held.values():
        await c.delete(ENDPOINTSLICES, piece)
    return None


def _candidates(c: Ctx, group: Group) -> Iterable[Obj]:
    for namespace in map(name_of, objects_matching(c, NAMESPACES, '', group.namespaces)):
        yield from objects_matching(c, PODS, namespace, group.pods)
        if namespace == NAMESPACE:
            yield from built_in(c.config.cluster_dns, aliased=c.config.beside_upstream)


def _shares_network(pod: Obj | None) -> bool:
    return pod is not None and condition_is(pod, OWN_NETWORK, 'False')


def _on_sharing_pod(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return keys_selecting(c, NETWORKPOLICIES, selector_of, *filter(_shares_network, (old, new)))


@controller('networkpolicy', primary=NETWORKPOLICIES, watches=[Watching(PODS, _on_sharing_pod)])
async def report(c: Ctx, key: str) -> Result | None:
    policy = c.get(NETWORKPOLICIES, key)
    if policy is None:
        return None
    pods = objects_matching(c, PODS, namespace_of(policy), selector_of(policy))
    c.pace(key, len(pods))
    names = sorted(map(name_of, filter(_shares_network, pods)))
    more = f' and {len(names) - PODS_NAMED} more' if len(names) > PODS_NAMED else ''
    text = f"for pods on the machine's network: {', '.join(names[:PODS_NAMED])}{more}" if names else None
    if annotations_of(policy).get(ANNOTATION) != text:
        await c.patch(NETWORKPOLICIES, policy, {'metadata': {'annotations': {ANNOTATION: text}}})
        if text:
            c.event(policy, 'Warning', NOT_ENFORCED, f'The policy is not enforced {text}')
    return None
