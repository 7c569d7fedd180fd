"""The test cluster of a search, and the installation of an operator's manifests in it."""

from collections.abc import Callable, Mapping, Sequence

import orjson

from kapi.faults.rule import MatchedRequest
from kclient.errors import ApiError
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, name_of, namespace_of
from knode.runtime.driver import DEFAULT_DRIVER
from kubeling.finder.inputs.manifests import containers_of
from kubeling.finder.model import Setup, group_of, short, target_of
from kubeling.testing import Call, Cluster, UsageError, Write
from kubeling.testing.objects import KINDS_TO_CREATE_FIRST

POD_DEFAULTS = {'start-delay': '2', 'stop-for': '2'}
"""Real pods never start or stop in no time."""


class NotInstalled(UsageError):
    """The cluster does not accept an object of the installation."""

    def __init__(self, message: str, obj: Obj) -> None:
        super().__init__(message)
        self.obj = obj


class FinderCluster(Cluster):
    """A cluster that shows its journal as it grows."""

    def writes_from(self, first: int) -> list[Write]:
        return self._journal.writes[first:]

    def follow_calls(self, observer: Callable[[Call], None]) -> None:
        """Call a function when a request of the code under test arrives. The API server is never replaced here."""
        journal = self._journal

        def note(request: MatchedRequest) -> None:
            known = len(journal.calls)
            journal.note_request(request)
            if len(journal.calls) > known:
                observer(journal.calls[-1])

        self._parts.api.server.on_request = note

    async def serves(self, obj: Obj) -> bool:
        return (await self._catalog()).find_kind(obj['apiVersion'], obj['kind']) is not None

    def stored(self, resource: str) -> list[Obj]:
        """The objects of `pods` or `GROUP/PLURAL`, without a request. They must not be changed."""
        return self._parts.stored(resource)

    async def why(self, pod: Obj) -> list[Obj]:
        """The findings of `kctl why` for a pod, worst first."""
        answer = await self._read(f'/kubeling/why{PODS.path(namespace_of(pod), name_of(pod))}')
        return list(orjson.loads(answer)['findings'])

    async def accepts(self, obj: Obj, namespace: str | None) -> bool:
        """Whether a dry run of an object's creation succeeds."""
        resource, _, scope = await self._locate(target_of(obj), namespace)
        response = await self._tester.request('POST', resource.path(scope), params={'dryRun': 'All'}, body=obj)
        await response.read()
        return response.ok

    async def delete_in_foreground(self, target: str, namespace: str | None) -> None:
        await self._tester.delete(*await self._one(target, namespace), propagation='Foreground')

    def script_pods(self, setup: Setup, timing: Mapping[str, str]) -> None:
        """Give the new containers their scripts."""
        common = POD_DEFAULTS | setup.pods.get('*', {})
        for image, script in {**setup.pods, '*': common}.items():
            self.image(image, None, **{**common, **script, **timing})

    async def install(self, setup: Setup) -> list[str]:
        """Apply the manifests, and let the operator's pod start. Returns remarks. Raises UsageError."""
        installation = setup.installation
        objects = sorted(installation.objects, key=lambda obj: obj['kind'] not in KINDS_TO_CREATE_FIRST)
        for container in containers_of(installation.workload):
            self.image(container.get('image', ''))  # the scripts are not for the operator's own pod
        if any(group_of(obj) == 'cert-manager.io' for obj in objects):
            await self.issue_certificates()
        for name in sorted({installation.namespace, setup.namespace, *map(namespace_of, objects)} - {''}):
            await self.provide_namespace(name)
        hooks = [obj for obj in objects if obj['kind'].endswith('WebhookConfiguration')]
        others = [obj for obj in objects if obj not in hooks]
        remarks = await self._install(others, installation.namespace, installation.of_helm_3)
        await self.clock.advance(1)  # a webhook for pods would refuse the operator's own
        remarks += await self._install(hooks, installation.namespace, installation.of_helm_3)
        self.namespace = setup.namespace
        return remarks

    async def provide_namespace(self, name: str) -> None:
        if not await self.list(f'namespace/{name}'):
            await self._install([{'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': name}}], '')

    async def _install(self, objects: list[Obj], namespace: str, of_helm_3: Sequence[Obj] = ()) -> list[str]:
        remarks = []
        for obj in objects:
            name = short(target_of(obj))
            if obj['kind'] not in KINDS_TO_CREATE_FIRST and not await self.serves(obj):
                remarks.append(f'Left out {name}, because the cluster does not serve {obj["apiVersion"]}.')
                continue
            # Simulated pods run no program, so the nodes' one runtime can stand in for any other.
            runtime = {'handler': DEFAULT_DRIVER} if obj['kind'] == 'RuntimeClass' else {}
            try:
                remarks += await self._put(obj | runtime, namespace, may_create=obj in of_helm_3)
            except (ApiError, UsageError, AssertionError) as e:
                raise NotInstalled(f'{name} cannot be installed: {e}', obj) from None
        return remarks

    async def _put(self, obj: Obj, namespace: str, *, may_create: bool) -> list[str]:
        """Apply an object, or else create it, for which the API server is more lenient. Returns remarks."""
        try:
            await self.apply(obj, namespace=namespace)
        except ApiError as refusal:
            if not may_create:
                raise
            resource, name, scope = await self._locate(target_of(obj), namespace_of(obj) or namespace)
            await self._tester.create(resource, obj | {'metadata': obj['metadata'] | {'namespace': scope}})
            if name and resource.kind in KINDS_TO_CREATE_FIRST[:2]:
                await self._until_usable(resource, name)
            return [f'Helm 3 installs {short(target_of(obj))}, but Helm 4 would not: {refusal}']
        return []
