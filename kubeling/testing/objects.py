"""A test's own reads and writes, with kubectl's names for objects. No fault rule or call budget applies to them."""

import builtins
import os
import shutil
import subprocess
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import orjson

from kclient.api import Client
from kclient.blocking import discovery, manifests
from kclient.discovery import versions_in
from kclient.errors import from_status
from kclient.model import PatchKind
from kcore.meta.discovery import AGGREGATED, GroupVersion
from kcore.meta.gvk import PODS, Resource
from kcore.meta.objects import Obj, condition_is, name_of
from kubeling.testing.clock import Clock
from kubeling.testing.errors import UsageError, as_usage
from kubeling.testing.mistakes import Ledger, awaited
from kubeling.testing.names import Names
from kubeling.testing.parts import Parts

Source = str | os.PathLike[str] | Mapping[str, Any] | Iterable[Any]
FIELD_MANAGER = 'kubeling-test'
KINDS_TO_CREATE_FIRST = ('CustomResourceDefinition', 'Namespace', 'ServiceAccount', 'PriorityClass', 'RuntimeClass')
"""Kinds that the API server wants to exist before objects refer to them."""
PREPARE_S = 30.0
KUSTOMIZATIONS = ('kustomization.yaml', 'kustomization.yml', 'Kustomization')


def _documents(source: Source) -> Iterator[Obj]:
    if isinstance(source, Mapping):
        found = manifests.parse(orjson.dumps(manifests.jsonable(dict(source), 'dict')), 'dict')
    elif isinstance(source, str) and ('\n' in source or source.lstrip().startswith('{')):
        found = manifests.parse(textwrap.dedent(source).encode(), 'text')
    elif isinstance(source, str | os.PathLike):
        if not os.fspath(source):
            raise UsageError('an empty string names no manifest')
        read = read_source(os.fspath(source))
        if not read:
            raise UsageError(f'{source} has no objects')
        found = iter(read)
    else:
        return (document for item in source for document in _documents(item))
    return (manifest.obj for manifest in found)


def read_source(source: str) -> list[manifests.Manifest]:
    """The objects of a file, a directory or a kustomization. Raises CommandError and UsageError."""
    path = Path(source)
    if path.name in KUSTOMIZATIONS and path.is_file():
        path = path.parent
    found = sorted(file.parent for name in KUSTOMIZATIONS if path.is_dir() for file in path.rglob(name))
    if not found:
        return manifests.read([source], recursive=True)
    if path not in found:
        raise UsageError(f'{source} contains kustomizations; pass the directory of one, such as {found[0]}')
    kubectl = shutil.which('kubectl')
    if not kubectl:
        raise UsageError(f'{source} is a kustomization, which needs kubectl on the PATH')
    # It blocks the event loop, so that no virtual time passes. kustomize does not ask the cluster.
    done = subprocess.run([kubectl, 'kustomize', path], capture_output=True, check=False)  # noqa: S603
    if done.returncode:
        raise UsageError(f'kubectl kustomize {path}: {done.stderr.decode(errors="replace").strip()}')
    return list(manifests.parse(done.stdout, source))


class Objects:
    """The methods of `Cluster` for objects. A target is `KIND/NAME`, such as `deployment/web` or `po/a`."""

    clock: Clock
    _tester: Client
    _parts: Parts
    _ledger: Ledger
    _names: Names
    _namespace: str
    _known: tuple[object, discovery.Catalog] | None = None

    @awaited
    async def apply(self, *sources: Source, namespace: str | None = None) -> builtins.list[Obj]:
        """Server-side apply of files, directories, kustomizations, YAML text or dicts. Returns the stored objects."""
        with as_usage():
            documents = builtins.list(_documents(sources))
        ranks = [
            KINDS_TO_CREATE_FIRST.index(d['kind']) if d['kind'] in KINDS_TO_CREATE_FIRST else len(KINDS_TO_CREATE_FIRST)
            for d in documents
        ]
        for index in sorted(range(len(documents)), key=ranks.__getitem__):
            documents[index] = await self._apply(documents[index], namespace or self._namespace)
        return documents

    async def _apply(self, obj: Obj, namespace: str) -> Obj:
        known = (await self._catalog()).find_kind(obj['apiVersion'], obj['kind'])
        if known is None:
            raise UsageError(
                f'no matches for kind "{obj["kind"]}" in version "{obj["apiVersion"]}"; apply its CRD first'
            )
        resource = known.resource
        meta = obj.get('metadata') or {}
        obj['metadata'] = meta = {k: v for k, v in meta.items() if k != 'managedFields'}
        if resource.namespaced:
            meta['namespace'] = meta.get('namespace') or namespace
        else:
            meta.pop('namespace', None)
        if meta.get('name'):
            stored = await self._tester.patch(
                resource,
                meta['name'],
                obj,
                meta.get('namespace'),
                kind='apply',
                field_manager=FIELD_MANAGER,
                force=True,
            )
        else:
            stored = await self._tester.create(resource, obj)
        if resource.kind in KINDS_TO_CREATE_FIRST[:2]:
            await self._until_usable(resource, name_of(stored))
        return stored

    async def _until_usable(self, resource: Resource, name: str) -> None:
        async def usable() -> bool:
            if resource.kind == 'Namespace':
                return self._parts.has_defaults(name)
            return condition_is(await self._tester.get(resource, name), 'Established')

        if not await self.clock.wait(self.clock.poll(usable), PREPARE_S):
            status = (await self._tester.get(resource, name)).get('status')
            raise AssertionError(f'{resource.kind} {name} was not usable after {PREPARE_S:g}s: {status}')

    @awaited
    async def get(self, target: str, *, namespace: str | None = None) -> Obj:
        """Read one object. Raises `kubeling.client.NotFound`."""
        return await self._tester.get(*await self._one(target, namespace))

    @awaited
    async def list(self, kind: str, *, selector: str = '', namespace: str | None = None) -> builtins.list[Obj]:
        """List the objects of a kind. The namespace `*` means all."""
        resource, name, scope = await self._locate(kind, namespace)
        self._names.namespace(scope)
        named = f'metadata.name={name}' if name else ''
        return builtins.list(
            (await self._tester.list(resource, scope, label_selector=selector, field_selector=named)).items
        )

    @awaited
    async def patch(
        self,
        target: str,
        patch: Any,
        *,
        namespace: str | None = None,
        subresource: str | None = None,
        type: PatchKind = 'merge',
    ) -> Obj:
        resource, name, scope = await self._one(target, namespace)
        result = await self._tester.patch(resource, name, patch, scope, kind=type, subresource=subresource)
        if isinstance(patch, dict) and result.get('kind') == resource.kind:
            self._names.patch(resource, patch, result)
        return result

    @awaited
    async def delete(self, target: str, *, namespace: str | None = None, grace_period: int | None = None) -> None:
        """Delete an object without waiting for finalizers.

        As with kubectl, dependents are deleted in the background.
        """
        where = await self._one(target, namespace)
        await self._tester.delete(*where, grace_period_s=grace_period, propagation='Background')

    @awaited
    async def logs(self, pod: str, *, container: str = '', previous: bool = False, namespace: str | None = None) -> str:
        await self._parts.catch_up()
        resource, name, scope = await self._one(pod if '/' in pod else f'pod/{pod}', namespace)
        if resource != PODS:
            raise UsageError(f'logs() takes a pod, not {pod!r}')
        params = {'container': container, 'previous': str(previous).lower()}
        return (await self._read(PODS.path(scope, name, 'log'), params=params)).decode(errors='replace')

    async def _read(self, path: str, **options: Any) -> bytes:
        response = await self._tester.request('GET', path, **options)
        body = await response.read()
        if not response.ok:
            raise from_status(orjson.loads(body))
        return body

    async def _one(self, target: str, namespace: str | None) -> tuple[Resource, str, str | None]:
        if not target.partition('/')[2]:
            raise UsageError(f'name one object as KIND/NAME, such as "deployment/web", not {target!r}')
        return await self._locate(target, namespace)

    async def _locate(self, target: str, namespace: str | None) -> tuple[Resource, str, str | None]:
        (kind, _, name) = target.partition('/')
        catalog = await self._catalog()
        if target.endswith('/'):
            raise UsageError(f'{target!r} has an empty name; write {kind!r} for all objects of the kind')
        with as_usage():
            resource = catalog.find(kind).resource
        return resource, name, (namespace or self._namespace) if resource.namespaced and namespace != '*' else None

    async def _catalog(self) -> discovery.Catalog:
        cache = self._parts.api.server.cache
        sources = 'apiextensions.k8s.io/customresourcedefinitions', 'apiregistration.k8s.io/apiservices'
        version = cache, *(cache.resource(f'/registry/{source}/').changes for source in sources)
        if self._known is None or self._known[0] != version:
            served: builtins.list[GroupVersion] = []
            for root in ('/api', '/apis'):
                served += versions_in(root, await self._read(root, headers={'Accept': AGGREGATED}))
            self._known = version, discovery.Catalog(known for one in served for known in one.known or ())
        return self._known[1]
