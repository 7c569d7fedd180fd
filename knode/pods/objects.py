"""Reads of the API on behalf of pods: ConfigMaps, Secrets, tokens, certificates, Services."""

import math
from collections.abc import Iterable
from urllib.parse import urlsplit

import orjson

from kclient.api import Client, expect_success
from kclient.errors import NotFound
from kclient.informer import Informer, by_namespace
from kcore.contracts.programs import POD_SECURITY_HEADER, labelled_level
from kcore.meta.gvk import CONFIGMAPS, SERVICEACCOUNTS, SERVICES, Resource
from kcore.meta.objects import Obj, key_of, namespace_of, spec_of
from kcore.meta.times import parse_time
from knode.pods.watches import ObjectWatches, OnChange, Ref

MASTER_SERVICE = 'default/kubernetes'
ROOT_CA = 'kube-root-ca.crt'
"""The ConfigMap that every pod with a token mounts and that the control plane alone writes."""


class ApiObjects:
    """Reads and watches the API objects that the node's pods refer to."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self.service_informer = Informer(client, SERVICES, indexers={'namespace': by_namespace})
        self.watches = ObjectWatches(client)
        self._roots: dict[Ref, Obj] = {}
        """The cached ROOT_CA ConfigMap of each namespace in which it is watched."""

    async def read(self, resource: Resource, name: str, namespace: str) -> Obj | None:
        """Read an object from the API, not a cache: a starting pod must see what was written before its creation.

        ROOT_CA is read once per version that its watch reports: users do not edit it right before creating a pod.
        """
        if name == ROOT_CA and resource == CONFIGMAPS:
            return await self._root_ca((resource, namespace, name))
        return await self._get(resource, name, namespace)

    async def _get(self, resource: Resource, name: str, namespace: str) -> Obj | None:
        try:
            return await self._client.get(resource, name, namespace)
        except NotFound:
            return None

    async def _root_ca(self, ref: Ref) -> Obj | None:
        kept = self._roots.get(ref)
        if kept is not None and kept['metadata']['resourceVersion'] == self.watches.version(ref):
            return kept
        found = await self._get(CONFIGMAPS, ROOT_CA, ref[1])
        self._roots = {r: o for r, o in self._roots.items() if r in self.watches.watched and r != ref}
        if found is not None:
            self._roots[ref] = found
        return found

    async def pod_security_level(self, pod: Obj) -> str:
        response = await self._client.request('GET', f'/api/v1/namespaces/{namespace_of(pod)}')
        await expect_success(response)
        if POD_SECURITY_HEADER not in response.headers:
            return labelled_level(orjson.loads(await response.read()))
        level, *exempt = response.headers[POD_SECURITY_HEADER].split()
        return 'privileged' if spec_of(pod).get('runtimeClassName') in exempt else level

    async def read_all(self, resource: Resource) -> list[Obj]:
        return (await self._client.list(resource)).items

    async def create(self, resource: Resource, obj: Obj) -> Obj:
        return await self._client.create(resource, obj)

    async def patch_status(self, resource: Resource, obj: Obj, change: Obj) -> Obj:
        meta = obj['metadata']
        patch = {'metadata': {'resourceVersion': meta['resourceVersion']}, 'status': change}
        return await self._client.patch(resource, meta['name'], patch, meta['namespace'], subresource='status')

    def follow(self, refs: frozenset[Ref], on_change: OnChange) -> None:
        self.watches.follow(refs, on_change)

    def is_watching(self, refs: Iterable[Ref]) -> bool:
        return all(self.watches.is_watching(ref) for ref in refs)

    async def token(self, pod: Obj, audience: str, expires_s: int) -> tuple[str, float]:
        meta = pod['metadata']
        request = {
            'apiVersion': 'authentication.k8s.io/v1',
            'kind': 'TokenRequest',
            'metadata': {'namespace': meta['namespace']},
            'spec': {
                'audiences': [audience] if audience else [],
                'expirationSeconds': expires_s,
                'boundObjectRef': {'apiVersion': 'v1', 'kind': 'Pod', 'name': meta['name'], 'uid': meta['uid']},
            },
        }
        account = pod['spec'].get('serviceAccountName') or 'default'
        answer = await self._client.create(SERVICEACCOUNTS, request, subresource='token', name=account)
        ahead = parse_time(answer['metadata']['creationTimestamp']) - self._client.env.clock.wall()
        return str(answer['status']['token']), math.ceil(ahead.total_seconds())  # the stamp was rounded down

    def services(self, namespace: str, *, own_network: bool) -> Iterable[Obj]:
        """The Services of a namespace, and the Service `kubernetes`.

        On the host's network its port 443 needs privilege, so pods there get the address at which this node reaches the
        API.
        """
        store = self.service_informer.store
        found: dict[str, Obj] = {key_of(s): s for s in store.by_index('namespace', namespace)}
        master = store.get(MASTER_SERVICE)
        if master is not None:
            found[MASTER_SERVICE] = master if own_network else reachable(master, self._client.server)
        return found.values()


def reachable(service: Obj, server: str) -> Obj:
    """The Service as if `server` (a URL) were its address."""
    url = urlsplit(server)
    port = {'name': 'https', 'protocol': 'TCP', 'port': url.port or 443}
    return {**service, 'spec': {**service['spec'], 'clusterIP': url.hostname, 'ports': [port]}}
