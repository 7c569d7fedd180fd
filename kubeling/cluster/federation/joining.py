"""Adds a member to a hub, and removes it. Both can be repeated after an interruption."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence

from kclient.api import Client
from kclient.blocking.errors import CommandError
from kclient.errors import AlreadyExists, NotFound
from kcore.contracts.federation import (
    ACCOUNT,
    FINALIZER,
    GRANTS,
    GROUP,
    HUB_LABEL,
    KEEP_ANNOTATION,
    MEMBERS,
    NAMESPACE,
    RELEASED_ANNOTATION,
    TOKEN_REQUEST,
)
from kcore.meta.gvk import CRDS, NAMESPACES, SECRETS, SERVICEACCOUNTS, Resource
from kcore.meta.names import dns_label
from kcore.meta.objects import (
    Obj,
    annotations_of,
    condition_is,
    deleting,
    get_condition,
    labels_of,
    name_of,
    owner_ref,
    uid_of,
)
from kubeling.cluster.federation.definitions import OF_HUBS, OF_MEMBERS, definition, is_own

POLL_S = 0.2
WAIT_S = 60.0
REVOKE = f'`kubectl delete clusterrolebinding {ACCOUNT}`'


async def join(
    hub: Client,
    member: Client,
    name: str,
    *,
    servers: Sequence[str] = (),
    labels: Mapping[str, str] | None = None,
    timeout_s: float = WAIT_S,
) -> None:
    """Add a cluster to a hub as a member, and wait until it is ready.

    `servers` are the member's URLs as the hub reaches them. Raises CommandError, ClientError.
    """
    if dns_label(name):
        raise CommandError(f'"{name}" cannot name a member; pass --name with at most 63 of a-z, 0-9 and "-"')
    hub_id, member_id = [uid_of(await client.get(NAMESPACES, 'kube-system')) for client in (hub, member)]
    if hub_id == member_id:
        raise CommandError('this context leads to the hub, which cannot be its own member; --context chooses the hub')
    await _check_name(hub, name, member_id)
    token = await _grant(member, hub_id)
    await _define(member, OF_MEMBERS)
    await _define(hub, OF_HUBS)
    await _ensure(hub, NAMESPACES, {'metadata': {'name': NAMESPACE}})
    config = member.config
    spec = {
        'id': member_id,
        'apiEndpoints': [*(servers or config.servers)],
        'proxyURL': config.proxy,
        'tlsServerName': config.server_name,
        'insecureSkipTLSVerification': config.insecure,
    }
    metadata = {'name': name, 'labels': dict(labels or {}), 'finalizers': [FINALIZER]}
    record = await _ensure(hub, MEMBERS, {'metadata': metadata, 'spec': spec}, update=True)
    secret = {
        'metadata': {'name': name, 'namespace': NAMESPACE, 'ownerReferences': [owner_ref(record, MEMBERS)]},
        'stringData': {'token': token, 'caBundle': (config.ca_data or b'').decode()},
    }
    await _ensure(hub, SECRETS, secret, update=True)
    found = await _wait(hub, MEMBERS, name, lambda obj: condition_is(obj, 'Ready'), timeout_s)
    if not condition_is(found, 'Ready'):
        ready = get_condition(found, 'Ready') or {'message': 'the hub does not run the controller "federation"'}
        hint = '; --server sets the URL that the hub uses' if ready.get('reason') == 'Unreachable' else ''
        raise CommandError(f'member {name} is registered, but not ready: {ready["message"]}{hint}')


async def leave(hub: Client, name: str, *, keep: bool = False, force: bool = False, timeout_s: float = WAIT_S) -> None:
    """Remove a member from the hub. Raises CommandError, ClientError."""
    record = await _find(hub, MEMBERS, name)
    if not record:
        raise CommandError(f'there is no member "{name}"; `kctl federation status` lists the members')
    ready = get_condition(record, 'Ready') or {}
    released = RELEASED_ANNOTATION in annotations_of(record)
    if not (force or released) and ready.get('reason') not in {'ClusterReady', 'NoReadyNodes'}:
        raise CommandError(f'the hub cannot reach {name} to delete its copies; --force removes the member without that')
    if keep or force:
        change: Obj = {'finalizers': None} if force else {'annotations': {KEEP_ANNOTATION: 'true'}}
        await hub.patch(MEMBERS, name, {'metadata': change})
    if not deleting(record):
        await hub.delete(MEMBERS, name)
    if await _wait(hub, MEMBERS, name, lambda obj: not obj, timeout_s):
        raise CommandError(f'{name} holds copies and is still leaving; see `kctl federation status`, or use --force')


async def _check_name(hub: Client, name: str, identity: str) -> None:
    for record in await hub.list(MEMBERS) if await _find(hub, CRDS, MEMBERS.qualified) else ():
        same_name = name_of(record) == name
        same_cluster = record['spec']['id'] == identity
        if same_cluster and not same_name:
            raise CommandError(f'this cluster is already the member {name_of(record)}')
        if same_name and not same_cluster:
            raise CommandError(f'another cluster is the member {name}; choose another --name')
        if same_name and deleting(record):
            raise CommandError(f'{name} is still leaving; `kctl federation leave {name}` waits for that')


async def _grant(member: Client, hub_id: str) -> str:
    """Create the hub's account, and return a token. The user's own credentials never reach the hub."""
    account = {'name': ACCOUNT, 'namespace': 'kube-system'}
    wanted = {
        'metadata': {'name': ACCOUNT, 'labels': {HUB_LABEL: hub_id}},
        'roleRef': {'apiGroup': GRANTS.group, 'kind': 'ClusterRole', 'name': 'cluster-admin'},
        'subjects': [{'kind': 'ServiceAccount', **account}],
    }
    earlier = await _find(member, SERVICEACCOUNTS, **account)
    if earlier and HUB_LABEL not in labels_of(earlier):
        raise CommandError(
            f'the member has a ServiceAccount kube-system/{ACCOUNT} that no join created; delete it first'
        )
    grant = await _ensure(member, GRANTS, wanted)
    if labels_of(grant).get(HUB_LABEL) != hub_id:
        raise CommandError(f'this cluster is a member of another hub; leave that one, or run {REVOKE} in the member')
    owned = {'metadata': {**account, 'labels': {HUB_LABEL: hub_id}, 'ownerReferences': [owner_ref(grant, GRANTS)]}}
    if (await _ensure(member, SERVICEACCOUNTS, owned))['metadata'].get('ownerReferences') != [owner_ref(grant, GRANTS)]:
        await member.delete(SERVICEACCOUNTS, ACCOUNT, 'kube-system')  # an earlier hub may still have its tokens
        await _ensure(member, SERVICEACCOUNTS, owned)
    return str((await member.create(SERVICEACCOUNTS, TOKEN_REQUEST, subresource='token'))['status']['token'])


async def _define(client: Client, kinds: Sequence[Resource]) -> None:
    """Create the CRDs. Those of the Multi-Cluster Services API that no join has made stay as they are."""
    for kind in kinds:
        ours = kind.group == GROUP or is_own(await _find(client, CRDS, kind.qualified), kind)
        await _ensure(client, CRDS, definition(kind), update=ours)
    for kind in kinds:
        found = await _wait(client, CRDS, kind.qualified, lambda crd: condition_is(crd, 'Established'), WAIT_S)
        if not condition_is(found, 'Established'):
            why = (get_condition(found, 'NamesAccepted') or {}).get('message', 'no status')
            raise CommandError(f'{client.server} does not serve {kind.qualified}: {why}')


async def _ensure(client: Client, resource: Resource, obj: Obj, *, update: bool = False) -> Obj:
    with contextlib.suppress(AlreadyExists):
        return await client.create(resource, {'apiVersion': resource.api_version, 'kind': resource.kind, **obj})
    name = name_of(obj)
    namespace = obj['metadata'].get('namespace')
    return await (client.patch(resource, name, obj, namespace) if update else client.get(resource, name, namespace))


async def _find(client: Client, resource: Resource, name: str, namespace: str | None = None) -> Obj:
    try:
        return await client.get(resource, name, namespace)
    except NotFound:
        return {}


async def _wait(client: Client, resource: Resource, name: str, done: Callable[[Obj], bool], timeout_s: float) -> Obj:
    """Wait until `done` or the timeout, and return the object as last seen; empty if it does not exist."""
    deadline = client.env.clock.monotonic() + timeout_s
    while True:
        found = await _find(client, resource, name)
        if done(found) or client.env.clock.monotonic() >= deadline:
            return found
        await asyncio.sleep(POLL_S)
