"""Stands in for cert-manager while a `Process` runs: it issues each Certificate once, and injects its authority.

The cluster's authority signs all of them, whichever issuer they name.
Source: cert-manager.io/docs/usage/certificate and cert-manager.io/docs/concepts/ca-injector.
"""

import base64
import copy
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

from kclient.errors import ApiError, Invalid, NotFound
from kcore import tasks
from kcore.loggers import LibraryLogger
from kcore.meta.objects import Obj, annotations_of, condition_is, name_of, spec_of
from kubeling.cluster.pki.credentials import Leaf
from kubeling.testing.authority import authority
from kubeling.testing.errors import UsageError
from kubeling.testing.objects import Objects

log = LibraryLogger('kubeling.certificates')

GROUP = 'cert-manager.io'
_STAND_IN = 'kubeling.dev/stand-in'
"""The annotation of the CRD of Certificates that asks for this module. So a snapshot keeps the request."""
_SCOPES = {'Certificate': 'Namespaced', 'Issuer': 'Namespaced', 'ClusterIssuer': 'Cluster'}
_CRDS = 'apiextensions.k8s.io/customresourcedefinitions'
_INJECTED = (
    _CRDS,
    'admissionregistration.k8s.io/mutatingwebhookconfigurations',
    'admissionregistration.k8s.io/validatingwebhookconfigurations',
    'apiregistration.k8s.io/apiservices',
)
_ISSUED = tuple(f'{GROUP}/{kind.lower()}s' for kind in _SCOPES)


async def install(cluster: Objects) -> None:
    """Define cert-manager's kinds unless they exist, and ask for the stand-in."""
    for kind, scope in _SCOPES.items():
        definition = _definition(kind, scope)
        try:
            await cluster.get(f'crd/{name_of(definition)}')
        except NotFound:
            await cluster.apply(definition)
    await cluster.patch(f'crd/certificates.{GROUP}', {'metadata': {'annotations': {_STAND_IN: 'true'}}})


def _definition(kind: str, scope: str) -> Obj:
    plural = f'{kind.lower()}s'
    schema = {'openAPIV3Schema': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}}
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': schema, 'subresources': {'status': {}}}
    return {
        'apiVersion': 'apiextensions.k8s.io/v1',
        'kind': 'CustomResourceDefinition',
        'metadata': {'name': f'{plural}.{GROUP}'},
        'spec': {'group': GROUP, 'scope': scope, 'names': {'kind': kind, 'plural': plural}, 'versions': [version]},
    }


@asynccontextmanager
async def issuing(cluster: Objects) -> AsyncIterator[None]:
    """Do cert-manager's work during the block, if `install` has asked for it."""
    issuer = _Issuer(cluster)
    if _STAND_IN not in annotations_of(issuer.stored(f'{_CRDS}/certificates.{GROUP}')):
        yield
        return
    await issuer.reconcile()
    task = tasks.start_detached('certificates', issuer.follow())
    try:
        yield
    finally:
        await tasks.stop(task)


class _Issuer:
    def __init__(self, cluster: Objects) -> None:
        self._cluster = cluster
        self._cache = cluster._parts.api.server.cache

    def stored(self, key: str) -> Obj:
        entry = self._cache.peek(f'/registry/{key}')
        return entry.obj if entry else {'metadata': {}}

    def _all(self, resources: tuple[str, ...]) -> Iterator[tuple[str, Obj]]:
        """The stored objects, each with its target."""
        for resource in resources:
            group, plural = resource.split('/')
            for obj in self._cluster._parts.stored(resource):
                yield f'{plural}.{group}/{name_of(obj)}', obj

    async def follow(self) -> None:
        clock = self._cluster.clock
        try:
            while True:
                changed = clock.next_change()
                await self.reconcile()
                await changed.wait()
        except Exception as e:
            clock.fail(e)

    async def reconcile(self) -> None:
        """Make one pass. Raises UsageError for an object that can never be served."""
        for work, resources in ((self._issue, _ISSUED), (self._inject, _INJECTED)):
            for target, obj in self._all(resources):
                try:
                    await work(target, obj)
                except (Invalid, ValueError) as e:
                    raise UsageError(f'issue_certificates(): {target}: {e}') from None
                except ApiError as e:  # such as a conflict, or a webhook that is down
                    log.warning('a certificate waits for the next change', target=target, err=str(e))

    async def _issue(self, target: str, obj: Obj) -> None:
        namespace = obj['metadata'].get('namespace')
        secret = spec_of(obj).get('secretName')
        if secret and not self.stored(f'secrets/{namespace}/{secret}').get('data'):
            await self._cluster.apply(_secret(obj), namespace=namespace)
        if not condition_is(obj, 'Ready'):
            status = {'conditions': [{'type': 'Ready', 'status': 'True', 'reason': 'Ready'}]}
            await self._cluster.patch(target, {'status': status}, namespace=namespace, subresource='status')

    async def _inject(self, target: str, obj: Obj) -> None:
        bundle = self._bundle(obj)
        if bundle and any(config.get('caBundle') != bundle for config in _client_configs(obj)):
            changed = copy.deepcopy(obj)
            for config in _client_configs(changed):
                config['caBundle'] = bundle
            resource, _, _ = await self._cluster._locate(target, None)
            await self._cluster._tester.update(resource, changed)

    def _bundle(self, obj: Obj) -> str:
        """The authority that an object's annotations ask for, in base64; empty if there is none."""
        annotations = annotations_of(obj)
        secret = annotations.get(f'{GROUP}/inject-ca-from-secret')
        source = annotations.get(f'{GROUP}/inject-ca-from')
        if source:
            certificate = self.stored(f'{GROUP}/certificates/{source}')
            secret = f'{source.partition("/")[0]}/{spec_of(certificate).get("secretName")}'
        data = self.stored(f'secrets/{secret}').get('data') if secret else None
        return str((data or {}).get('ca.crt', ''))


def _client_configs(obj: Obj) -> list[Obj]:
    if obj['kind'] == 'APIService':
        return [obj['spec']]
    conversion = spec_of(obj).get('conversion') or {}
    return [webhook['clientConfig'] for webhook in obj.get('webhooks') or [conversion.get('webhook')] if webhook]


def _secret(certificate: Obj) -> Obj:
    spec = certificate['spec']
    name = name_of(certificate)
    serves = (*(spec.get('dnsNames') or ()), *(spec.get('ipAddresses') or ()))
    chain, key = authority().issue(Leaf(name, (spec.get('commonName') or name)[:64], serves=serves))
    files = {'tls.crt': chain, 'tls.key': key, 'ca.crt': authority().certificate_pem}
    template = spec.get('secretTemplate') or {}
    annotations = {**(template.get('annotations') or {}), f'{GROUP}/certificate-name': name}
    return {
        'apiVersion': 'v1',
        'kind': 'Secret',
        'type': 'kubernetes.io/tls',
        'metadata': {**template, 'name': spec['secretName'], 'annotations': annotations},
        'data': {file: base64.b64encode(content).decode() for file, content in files.items()},
    }
