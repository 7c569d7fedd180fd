"""`kctl machines remove`: drain a machine, take it out of the store and the roster, and revoke its certificates.

The Node is deleted last, so the command can be repeated after an interruption.

Irreversible: the machine must answer, unless the command has `--force`. Pods are deleted by the uids of fresh lists,
and the Node by its name.
"""

import asyncio
import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import replace

from kclient.api import Client
from kclient.errors import AlreadyExists, Conflict, NotFound, TooManyRequests
from kclient.kubeconfig import load
from kcore.contracts import revocation
from kcore.contracts.holders import holder_of
from kcore.contracts.localvolumes import store_of_node
from kcore.contracts.machines import ROLE_LABEL, UID_LABEL
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, NODES, PERSISTENTVOLUMES, PODS
from kcore.meta.objects import (
    Obj,
    condition_is,
    controller_of,
    deleting,
    get_path,
    is_pod_finished,
    key_of,
    labels_of,
    name_of,
    namespace_of,
    uid_of,
)
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import members, overview
from kubeling.cluster.machines.greeting import say
from kubeling.cluster.machines.report import agent_of
from kubeling.cluster.machines.roster import REMOVED_MAX, Roster, change
from kubeling.cluster.settings.layout import MachineLayout, host_and_port

POLL_S = 0.5
STOP_S = 15.0
"""How long a machine gets to release its leases and stop, before its certificates are revoked."""


async def remove(layout: MachineLayout, name: str, env: Env, *, force: bool, timeout_s: float) -> None:
    """Remove a machine from the cluster. Raises ClusterError, ClientError, StoreError."""
    found = await overview.gather(layout, env)
    _check(found, layout.machine, name)
    roster = found.roster
    server = found.roster.servers.get(name)
    node = found.nodes.get(name, {})
    agent = agent_of(node)
    alive = name not in found.rivals and condition_is(node, 'Ready') and not await members.closed(agent, env)
    # A node sets its own labels, so its word does not count for the uid of another server.
    uid = server.uid if server else labels_of(node).get(UID_LABEL, '')
    if any(other.uid == uid for other in roster.servers.values() if other is not server):
        uid = ''
    if not (alive or force or uid in roster.removed):
        raise ClusterError(
            f'{name} does not answer here, and its pods may still run; switch it off, then add --force. '
            'The volumes on its disk are unavailable after that, until it joins again.'
        )
    urls = (roster.url(roster.servers[other]) for other in sorted(found.apis - {name}))
    access = replace(load(layout.kubeconfig, env), servers=(*layout.api_urls()[:1], *urls), origin=None)
    async with Client(access, env, user_agent='kctl') as client:
        claims = stranded((await client.list(PERSISTENTVOLUMES)).items, name, found.nodes)
        if alive:
            await drain(client, name, force=force, timeout_s=timeout_s)
            say(f'✓ {name} is drained')
        if server and server.member:
            others = (roster.store(roster.servers[other]) for other in found.stores if other != name)
            async with members.store_client(layout, others, env) as store:
                await members.leave(store, host_and_port(roster.store(server)))
            say(f'✓ {name} has left the store')
        await change(client, layout, lambda latest: _strike(latest, name, uid))
        stopped = alive and await _stopped(agent, env)
        await _forget(client, name, uid)
    say(f'✓ {name} is removed, and its certificates are revoked')
    if claims:
        say(
            f'! The volumes of these claims stay on {name}, so their pods cannot start: {", ".join(claims)}.\n'
            f'  To use the data, join {name} again in its own directory, with a new token.\n'
            f'  If its disk is lost, join a machine named {name}, and run `kctl volume restore CLAIM BACKUP`.\n'
            '  A hand-made volume comes back only with the whole cluster, by `kctl restore`.\n'
            '  To give the data up, delete the claim and then its pod.'
        )
    was_server = server is not None or ROLE_LABEL in labels_of(node)  # a recovery takes it out of the roster
    if was_server:
        say('! Copies of its kubeconfig are revoked; `kctl cluster kubeconfig --user NAME` prints one that lasts.')
    if server:
        say((await overview.settled(layout, env, STOP_S)).tolerance())
    if was_server and not stopped:
        say(f"! {name} still holds the cluster's keys. `kctl cluster rotate --authorities --forget-old` revokes them.")


def stranded(volumes: Iterable[Obj], name: str, nodes: Mapping[str, Obj]) -> list[str]:
    """The claims whose volumes are bound to this one of the nodes alone, or are held by its machine."""
    stores = {other: store_of_node(node) for other, node in nodes.items()}
    leaving = {stores.pop(name, '')} - {*stores.values()}
    return sorted(
        f'{claim["namespace"]}/{claim["name"]}'
        for volume in volumes
        if (claim := get_path(volume, 'spec.claimRef')) and get_path(volume, 'status.phase') == 'Bound'
        if _is_pinned(volume, name) or ((holder := holder_of(volume)) and holder.store in leaving)
    )


def _is_pinned(volume: Obj, name: str) -> bool:
    terms = get_path(volume, 'spec.nodeAffinity.required.nodeSelectorTerms') or ()
    return bool(terms) and all(
        any(_only(rule, name) for rules in term.values() for rule in rules or ()) for term in terms
    )


def _only(rule: Obj, name: str) -> bool:
    return rule['operator'] == 'In' and rule.get('values') == [name]


def _check(found: overview.Overview, here: str, name: str) -> None:
    if not found.apis:
        raise ClusterError(f'no API server answers here. {found.tolerance()}')
    names = [release.machine for release in found.releases()]
    if name not in names:
        raise ClusterError(f'there is no machine {name}; the cluster has {", ".join(names)}.')
    if name == here:
        raise ClusterError('a server cannot remove itself; run this command on another server.')
    if len(found.membership['voters']) > 1 and name in found.voting and not found.commits_without([name], removed=True):
        raise ClusterError(
            f'the store would lose its majority without {name}; `kctl machines` shows the fault to fix first.'
        )


async def drain(client: Client, name: str, *, force: bool, timeout_s: float) -> None:
    """Evict all pods but those of DaemonSets and static ones. Source: k8s.io/kubectl/pkg/drain. Raises ClusterError."""

    async def movable() -> list[Obj]:
        pods = (pod for pod in await _pods(client, name) if not is_pod_finished(pod))
        return [pod for pod in pods if (controller_of(pod) or {}).get('kind') not in ('DaemonSet', 'Node')]

    left = await movable()
    if not force and (bare := [key_of(pod) for pod in left if controller_of(pod) is None]):
        raise ClusterError(f'no controller would recreate {", ".join(bare)}; add --force to delete such pods.')
    await client.patch(NODES, name, {'spec': {'unschedulable': True}})
    try:
        async with asyncio.timeout(timeout_s or None):
            while left := await movable():
                await asyncio.gather(*(_evict(client, pod) for pod in left if not deleting(pod)))
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        pods = (f'{key_of(p)} ({"terminating" if deleting(p) else "kept by its disruption budget"})' for p in left)
        raise ClusterError(f'after {timeout_s:g} s {name} still runs {", ".join(pods)}; it stays cordoned.') from None


async def _pods(client: Client, node: str) -> list[Obj]:
    return (await client.list(PODS, field_selector=f'spec.nodeName={node}')).items


async def _evict(client: Client, pod: Obj) -> None:
    eviction = {
        'apiVersion': 'policy/v1',
        'kind': 'Eviction',
        'deleteOptions': {'preconditions': {'uid': uid_of(pod)}},
        'metadata': {'name': name_of(pod), 'namespace': namespace_of(pod)},
    }
    with contextlib.suppress(NotFound, Conflict, TooManyRequests):  # gone, replaced, or to be tried again
        await client.create(PODS, eviction, subresource='eviction')


def _strike(roster: Roster, name: str, uid: str) -> None:
    roster.servers.pop(name, None)
    if uid and uid not in roster.removed:
        roster.removed = [*roster.removed, uid][-REMOVED_MAX:]


async def _stopped(agent: tuple[str, int], env: Env) -> bool:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(STOP_S):
            while not await members.closed(agent, env):  # noqa: ASYNC110 — another machine decides
                await asyncio.sleep(POLL_S)
        return True
    return False


async def _forget(client: Client, name: str, uid: str) -> None:
    revoked = {'data': revocation.entries(name, uid, client.env.clock.wall())}
    try:
        await client.create(
            CONFIGMAPS, {'metadata': {'name': revocation.CONFIGMAP, 'namespace': 'kube-system'}, **revoked}
        )
    except AlreadyExists:
        await client.patch(CONFIGMAPS, revocation.CONFIGMAP, revoked, 'kube-system')
    with contextlib.suppress(NotFound):
        await client.delete(NODES, name)
    for pod in await _pods(client, name):  # the pod garbage collector would take a minute
        with contextlib.suppress(NotFound, Conflict):
            await client.delete(PODS, name_of(pod), namespace_of(pod), grace_period_s=0, uid=uid_of(pod))
