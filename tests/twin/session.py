"""What a case sees of one side: requests by object, each recorded for the comparison."""

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from kcore.meta.objects import Obj
from tests.lab.rawclient import Answer, Client, Request
from tests.lab.waiting import until_sync

PATCHES = {
    'json': 'application/json-patch+json',
    'merge': 'application/merge-patch+json',
    'strategic': 'application/strategic-merge-patch+json',
    'apply': 'application/apply-patch+yaml',
}
TABLE = {'Accept': 'application/json;as=Table;v=v1;g=meta.k8s.io'}
WAIT_S = 20.0

Resources = dict[tuple[str, str], Obj]
"""The entries of discovery, by apiVersion and kind."""


class CaseError(Exception):
    """A case cannot go on."""


@dataclass(frozen=True, slots=True)
class Case:
    """One test case.

    `play` runs once for each side, and must send the same requests as long as it gets the same answers.
    """

    category: str
    name: str
    play: Callable[[Session], None]
    kind: str = ''


@dataclass(frozen=True, slots=True)
class Exchange:
    note: str
    request: Request
    answer: Answer


def root_of(api_version: str) -> str:
    return f'/apis/{api_version}' if '/' in api_version else f'/api/{api_version}'


class Session:
    """Sends and records the requests of one case to one side.

    Keyword arguments that a method does not name are query parameters: `dryRun='All'`, `fieldManager='a'`. `obj` needs
    `apiVersion`, `kind` and `metadata.name`. Its namespace defaults to the case's own.
    """

    def __init__(self, client: Client, resources: Resources, namespace: str) -> None:
        self.exchanges: list[Exchange] = []
        self.note = ''
        """Describes the next requests in the report. The two sides' requests are paired by note and order."""
        self.gates = client.gates
        self._client = client
        self._resources = dict(resources)
        self._namespace = namespace
        self._has_namespace = False
        self._compared = True
        self._created: list[str] = []

    @property
    def namespace(self) -> str:
        """The case's own namespace. It is created at the first use, with its default ServiceAccount."""
        if not self._has_namespace:
            self._has_namespace = True
            before = len(self._created)
            self.given({'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': self._namespace}})
            with self.unobserved():  # a controller manager may be quicker
                self.create({'apiVersion': 'v1', 'kind': 'ServiceAccount', 'metadata': {'name': 'default'}})
            del self._created[before:]
        return self._namespace

    def collection(self, obj: Obj) -> str:
        resource = self._resources.get((obj['apiVersion'], obj['kind']))
        resource = resource or {'name': obj['kind'].lower() + 's', 'namespaced': True}
        root = root_of(obj['apiVersion'])
        if resource['namespaced']:
            root += f'/namespaces/{obj.get("metadata", {}).get("namespace") or self.namespace}'
        return f'{root}/{resource["name"]}'

    def path(self, obj: Obj, sub: str = '') -> str:
        return f'{self.collection(obj)}/{obj["metadata"]["name"]}' + (f'/{sub}' if sub else '')

    def send(
        self, method: str, path: str, body: Any = None, *, headers: Mapping[str, str] | None = None, **query: Any
    ) -> Answer:
        """Send a request.

        Bytes are sent unchanged. A watch needs `watch=True` and `timeoutSeconds`, and returns a list.
        """
        request = Request(method, path, body, query, headers or {})
        answer = self._client.send(request)
        if self._compared:
            self.exchanges.append(Exchange(self.note, request, answer))
        if answer.code == 201 and 'dryRun' not in request.target and isinstance(answer.body, dict):
            metadata = answer.body.get('metadata', {})
            if metadata.get('uid'):
                path = path.partition('?')[0]
                self._created.append(f'{path}/{metadata["name"]}' if method == 'POST' else path)
        return answer

    def create(self, obj: Obj, **query: Any) -> Answer:
        return self.send('POST', self.collection(obj), obj, **query)

    def get(self, obj: Obj, sub: str = '', **query: Any) -> Answer:
        return self.send('GET', self.path(obj, sub), **query)

    def list(self, obj: Obj, **query: Any) -> Answer:
        return self.send('GET', self.collection(obj), **query)

    def update(self, obj: Obj, sub: str = '', **query: Any) -> Answer:
        return self.send('PUT', self.path(obj, sub), obj, **query)

    def patch(self, obj: Obj, patch: Any, how: str = 'merge', sub: str = '', **query: Any) -> Answer:
        """Patch an object. `how` is a key of PATCHES."""
        headers = {'Content-Type': PATCHES[how], **query.pop('headers', {})}
        return self.send('PATCH', self.path(obj, sub), patch, headers=headers, **query)

    def apply(self, obj: Obj, manager: str = 'twin', sub: str = '', **query: Any) -> Answer:
        return self.patch(obj, obj, 'apply', sub, fieldManager=manager, **query)

    def delete(self, obj: Obj, options: Obj | None = None, **query: Any) -> Answer:
        return self.send('DELETE', self.path(obj), options, **query)

    @contextlib.contextmanager
    def unobserved(self) -> Iterator[None]:
        """Leave the requests of this block out of the comparison."""
        before = self._compared
        self._compared = False
        try:
            yield
        finally:
            self._compared = before

    def given(self, obj: Obj) -> Obj:
        """Create an object that the case needs, without comparing the answer."""
        with self.unobserved():
            answer = self.create(obj)
        if not answer.ok:
            raise CaseError(f'the {obj["kind"]} was refused: {answer.body}')
        return dict(answer.body)

    def until(self, condition: Callable[[], object]) -> None:
        """Wait for a cache or a loop of the server. The condition's requests are not compared."""
        with self.unobserved():
            until_sync(condition, within_s=WAIT_S, every_s=0.03, failure=CaseError)

    def define(self, definition: Obj) -> None:
        """Create a CustomResourceDefinition, and wait until its kind is served."""
        self.given(definition)
        self.wait_for_kind(definition)

    def wait_for_kind(self, definition: Obj) -> None:
        spec = definition['spec']
        plural = spec['names']['plural']
        for version in spec['versions']:
            api_version = f'{spec["group"]}/{version["name"]}'
            resource = {'name': plural, 'namespaced': spec['scope'] == 'Namespaced'}
            self._resources[api_version, spec['names']['kind']] = resource
            if version['served'] and version['storage']:
                path = f'/apis/{api_version}/{plural}'
                self.until(lambda path=path: self.send('GET', path).ok)
        self.until(lambda: self.condition(definition, 'Established') == 'True')

    def condition(self, obj: Obj, name: str) -> str:
        """The status of one of the stored object's conditions; empty if there is none."""
        conditions = self.get(obj).body.get('status', {}).get('conditions') or ()
        return next((str(c['status']) for c in conditions if c['type'] == name), '')

    @contextlib.contextmanager
    def temporary(self) -> Iterator[None]:
        """Delete the objects that the block has created, at its end."""
        before = len(self._created)
        yield
        self._clean(before)

    def close(self) -> None:
        self._clean(0)
        if self._has_namespace:
            self._client.send(Request('DELETE', f'/api/v1/namespaces/{self._namespace}'))

    def _clean(self, keep: int) -> None:
        with self.unobserved():
            while len(self._created) > keep:
                self._remove(self._created.pop())

    def _remove(self, path: str) -> None:
        deleted = self.send('DELETE', path, {'gracePeriodSeconds': 0, 'propagationPolicy': 'Background'})
        finalizers = deleted.body.get('metadata', {}).get('finalizers', ()) if deleted.ok else ()
        waiting = [name for name in finalizers if not name.startswith('customresourcecleanup.')]
        if waiting:
            patch = {'metadata': {'finalizers': [name for name in finalizers if name not in waiting]}}
            self.send('PATCH', path, patch, headers={'Content-Type': PATCHES['merge']})
        if '/customresourcedefinitions/' in path:
            self.until(lambda: self.send('GET', path).code == 404)
