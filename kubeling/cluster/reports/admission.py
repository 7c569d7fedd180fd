"""Finds the admission webhooks and policies that refuse the writes on which a cluster's own components depend.

Each such write is sent as a dry run, in the name of its component. That works with any API server, and it also finds
a webhook that hangs for longer than the component waits.
"""

import asyncio
import shlex
from collections.abc import Sequence
from typing import NamedTuple

import aiohttp

from kclient.api import Client
from kclient.errors import ClientError, NotFound
from kcore.contracts import simulation
from kcore.contracts.users import NODE_USER, NODES_GROUP
from kcore.meta.gvk import LEASES, NODES, PODS, Resource
from kcore.meta.objects import Obj, name_of, namespace_of
from kubeling.cluster.plan import MANAGER, SCHEDULER
from kubeling.cluster.settings.layout import Layout

_GROUP = 'admissionregistration.k8s.io'
CONFIGURATIONS = tuple(
    Resource(_GROUP, 'v1', f'{kind.lower()}s', kind, namespaced=False)
    for kind in (
        'MutatingWebhookConfiguration',
        'ValidatingWebhookConfiguration',
        'MutatingAdmissionPolicyBinding',
        'ValidatingAdmissionPolicyBinding',
    )
)
READ_TIMEOUT_S = 3.0
WRITE_TIMEOUT_S = 35.0
"""This exceeds 30 s, the longest timeout of a webhook."""
TRANSIENT_CODES = frozenset({404, 409, 429, 503, 504})
"""These come from a race or an overloaded server, and say nothing about admission."""


class OwnWrite(NamedTuple):
    """A write without which a component cannot work."""

    component: str
    user: str
    resource: Resource
    name: str
    namespace: str | None = None
    subresource: str | None = None


def nodes_of(layout: Layout) -> list[str]:
    """The nodes of a data directory. The first simulated node stands for all of them."""
    names = [layout.node_name(n) for n in range(1, layout.settings.nodes + 1)]
    return [*names, simulation.node_name(1)] if layout.settings.simulated_nodes else names


async def _configurations(client: Client) -> list[Obj]:
    """The cluster's webhook configurations and policy bindings. Raises ClientError."""
    found = []
    for resource in CONFIGURATIONS:
        try:
            found += (await client.within(READ_TIMEOUT_S).list(resource)).items
        except NotFound:
            continue  # an older release of Kubernetes lacks mutating policies
    return found


async def refusals(client: Client, nodes: Sequence[str], *, always: bool = False) -> list[str]:
    """A message for each cause of refused writes; none while the API server is away, which other checks report.

    always: also try the writes in a cluster without webhooks and policies, where only a quota can refuse them.
    """
    try:
        configured = await _configurations(client)
        if not configured and not always:
            return []
        writes = await _own_writes(client, nodes)
    except ClientError:
        return []
    messages = await asyncio.gather(*(_refusal(client, write) for write in writes))
    by_cause: dict[str, list[tuple[OwnWrite, str]]] = {}
    for write, message in zip(writes, messages, strict=True):
        if message:
            by_cause.setdefault(_named_in(message, configured), []).append((write, message))
    return [_described(cause, refused) for cause, refused in by_cause.items()]


async def _own_writes(client: Client, nodes: Sequence[str]) -> list[OwnWrite]:
    writes = []
    for node in nodes:
        user = NODE_USER + node
        writes.append(OwnWrite(node, user, LEASES, node, 'kube-node-lease'))
        writes.append(OwnWrite(node, user, NODES, node, None, 'status'))
        pods = await client.list(PODS, field_selector=f'spec.nodeName={node}', metadata_only=True)
        # Webhooks and policies mostly select by namespace, so one pod of each is tried.
        samples = {namespace_of(pod): name_of(pod) for pod in pods.items}
        writes += (OwnWrite(node, user, PODS, name, namespace, 'status') for namespace, name in samples.items())
    writes.append(OwnWrite('the controllers', MANAGER.user, LEASES, 'kube-controller-manager', 'kube-system'))
    writes.append(OwnWrite('the scheduler', SCHEDULER.user, LEASES, 'kube-scheduler', 'kube-system'))
    return writes


async def _refusal(client: Client, write: OwnWrite) -> str:
    """The API server's message if it refuses the write. A missing Lease or Node is created, as its component would."""
    headers = {'Impersonate-User': write.user}
    if write.user.startswith(NODE_USER):
        headers['Impersonate-Group'] = NODES_GROUP

    async def send(method: str, path: str, body: Obj, content_type: str) -> tuple[int, str]:
        typed = headers | {'Content-Type': content_type}
        async with await client.request(
            method, path, params={'dryRun': 'All'}, body=body, headers=typed, deadline_s=WRITE_TIMEOUT_S
        ) as response:
            is_refused = not response.ok and response.status not in TRANSIENT_CODES
            return response.status, (await response.json()).get('message', '') if is_refused else ''

    resource = write.resource
    try:
        path = resource.path(write.namespace, write.name, write.subresource)
        code, message = await send('PATCH', path, {}, 'application/merge-patch+json')
        if code == 404 and resource != PODS:
            new = {'apiVersion': resource.api_version, 'kind': resource.kind, 'metadata': {'name': write.name}}
            _, message = await send('POST', resource.path(write.namespace), new, 'application/json')
    except ClientError, aiohttp.ClientError:
        return ''  # see `refusals`
    return message


def _named_in(message: str, configured: Sequence[Obj]) -> str:
    """The configuration that the server's message is about, as kubectl's argument; empty if it names none."""
    for obj in configured:
        mentions = [f'webhook "{hook["name"]}"' for hook in obj.get('webhooks') or ()]
        if 'spec' in obj:
            policy = obj['spec'].get('policyName')
            # A policy that cannot be evaluated at all, such as for a missing paramKind, is named without its binding.
            mentions += [f"'{policy}' with binding '{name_of(obj)}'", f"Policy '{policy}' denied", f'policy "{policy}"']
        if any(mention in message for mention in mentions):
            return f'{obj["kind"].lower()}/{name_of(obj)}'
    return ''


def _described(cause: str, refused: Sequence[tuple[OwnWrite, str]]) -> str:
    components = ', '.join(dict.fromkeys(write.component for write, _ in refused))
    _, message = refused[0]
    text = f'{cause or "the API server"} refuses the writes of {components}: {message}'
    return f'{text}\n  Fix it, or remove it: kctl delete {shlex.quote(cause)}' if cause else text
