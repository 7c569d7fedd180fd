"""Names what a cluster has stored and does not work as it is written: CEL, the Corefile and Ingresses.

Earlier releases of Kubeling were more forgiving with each. The API server checks CEL. The other two are judged here,
by the code of the components that read them.
"""

import asyncio
import re
from collections.abc import Sequence
from functools import partial

import aiohttp

from kclient.api import Client
from kclient.errors import ClientError, NotFound, from_status
from kcore.contracts.clusterdns import DNS_CONFIGMAPS, NAMESPACE, SERVICE
from kcore.contracts.ingress import INGRESSCLASSES, INGRESSES, class_of
from kcore.features import choice
from kcore.features.choice import BROKEN_PATH, RELEASE_PATH, ReleaseChoice
from kcore.meta.gvk import CONFIGMAPS, SERVICES, Resource
from kcore.meta.objects import Obj, spec_of
from kingress.plan.nginx import served_classes
from knode.network.dns.corefile import parse
from knode.network.dns.pitfalls import pitfalls
from knode.network.dns.syntax import CorefileError

START_LINES_MAX = 10
"""The most findings that a start prints."""
START_S = 10.0
"""How long a start waits for the check."""
CHECK_S = 120.0
_FAILURES = (ClientError, aiohttp.ClientError, TimeoutError)
_NAME = re.compile(r'[a-z0-9.-]{1,253}').fullmatch
_HEADING = '! These do not work as they are written, with this release of Kubeling or on Kubernetes:'
_PARTLY = 'Once an API server runs this release, `kctl upgrade --check` also covers its files and the custom resources.'


async def at_start(client: Client, domain: str) -> list[str]:
    """The lines for a cluster whose API server has just started. No custom resource is read."""
    try:
        async with asyncio.timeout(START_S):
            of_cel, of_others = await asyncio.gather(_expressions(client), _others(client, domain))
    except _FAILURES as e:
        return [f'{_not_checked(e)} `kctl upgrade --check` tries again.']
    found = [*of_others, *(of_cel or ())]
    more = len(found) - START_LINES_MAX
    return _listed([*found[:START_LINES_MAX], f'{more} more; `kctl upgrade --check` names all.'] if more > 0 else found)


async def in_full(clients: Sequence[Client], domain: str) -> list[str]:
    """The lines of `kctl upgrade`. Each API server is asked, since each has its own files."""
    try:
        answers = [await _expressions(client, objects='') for client in clients]
        found = [*await _others(clients[0], domain), *(text for answer in answers for text in answer or ())]
        if all(answer is None for answer in answers):
            return [*_listed([*found, *await _before_upgrade(clients[0])]), _PARTLY]
    except _FAILURES as e:
        return [_not_checked(e)]
    return _listed(found)


def _not_checked(error: Exception) -> str:
    return f'! CEL, the Corefile and Ingresses were not checked: {str(error) or "it took too long"}.'


def printable(text: str) -> str:
    """Replace the control characters of a text that comes from users."""
    return ''.join(char if char.isprintable() else '?' for char in text)


def _listed(found: list[str]) -> list[str]:
    """The findings below their heading."""
    lines = [f'  {printable(text)}' for text in dict.fromkeys(found)]
    return [_HEADING, *lines] if lines else []


async def _get(client: Client, path: str, **params: str) -> Obj:
    async with await client.request('GET', path, params=params, deadline_s=CHECK_S) as response:
        if not response.ok:
            raise from_status({'code': response.status, 'message': f'GET {path} got {response.status}'})
        answer: Obj = await response.json()
        return answer


async def _expressions(client: Client, **params: str) -> list[str] | None:
    """The findings of an API server; None if it does not know this check."""
    try:
        report = await _get(client, BROKEN_PATH, **params)
    except NotFound:
        return None
    found = [f'{finding["subject"]}: {finding["message"]}' for finding in report['findings']]
    more = report['total'] - len(found)
    return [*found, f'{more} more are not shown.'] if more else found


async def _before_upgrade(client: Client) -> list[str]:
    """The expressions that will fail, in a cluster whose API servers cannot tell yet."""
    from kapi.release.expressions import of_listed  # noqa: PLC0415 — a start needs none of the API server's code

    async def listed(resource: Resource) -> list[Obj]:
        return (await client.list(resource)).items

    served = choice.parse(ReleaseChoice, await _get(client, RELEASE_PATH))
    return [f'{finding.subject}: {finding.message}' async for finding in of_listed(served, listed)]


async def _others(client: Client, domain: str) -> list[str]:
    of_names, of_ingresses = await asyncio.gather(_corefile(client, domain), _ingresses(client, domain))
    return [*of_names, *of_ingresses]


async def _corefile(client: Client, domain: str) -> list[str]:
    service = spec_of(await _named(client, SERVICES, SERVICE))
    if service.get('selector'):  # the user's name servers have replaced ours
        return []
    maps = [await _named(client, CONFIGMAPS, name) for name in DNS_CONFIGMAPS]
    files = {key: text for obj in maps for key, text in (obj.get('data') or {}).items()}
    try:
        found = [*pitfalls(parse(files, service.get('clusterIP', ''), domain), domain)]
    except CorefileError as e:
        found = [f'{e}. Until that is corrected, the nodes use their last valid rules, or else the built-in ones']
    return [f'ConfigMap {NAMESPACE}/{_holder(text, maps)}: {text}' for text in found]


def _holder(text: str, maps: list[Obj]) -> str:
    """The ConfigMap with the key that begins a finding."""
    key = text.partition(':')[0].partition(',')[0]
    return DNS_CONFIGMAPS[1] if key in (maps[1].get('data') or {}) else DNS_CONFIGMAPS[0]


async def _named(client: Client, resource: Resource, name: str) -> Obj:
    """An object of the name servers' namespace; empty if it is missing."""
    return await _by_key(client, resource, f'{NAMESPACE}/{name}')


async def _by_key(client: Client, resource: Resource, key: str) -> Obj:
    """An object; empty if it is missing, or if an annotation has given it a name that no object can have."""
    namespace, _, name = key.rpartition('/')
    if not _NAME(name):
        return {}
    found = await client.list(resource, namespace or None, field_selector=f'metadata.name={name}')
    return found.items[0] if found.items else {}


async def _ingresses(client: Client, domain: str) -> list[str]:
    served = served_classes((await client.list(INGRESSCLASSES)).items)
    ours = [one for one in (await client.list(INGRESSES)).items if served.get(class_of(one))]
    if not ours:
        return []
    from kingress.plan.review import closings  # noqa: PLC0415 — slow to import, and most clusters have no Ingress

    return await closings(ours, partial(_by_key, client), client.env, domain)
