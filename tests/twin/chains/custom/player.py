"""Plays histories on one API server, several at once. Each has its own group, and its own route of the provider."""

import base64
import contextlib
import functools
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from kcore.meta.gvk import CRDS
from kcore.meta.objects import Obj
from tests.lab.rawclient import Answer, Client, Request
from tests.lab.upstream import SetupError
from tests.lab.waiting import until_sync
from tests.twin.cases._objects import named
from tests.twin.chains.admission.requests import merged
from tests.twin.chains.custom.definition import Definition
from tests.twin.chains.custom.generator import Behave, Define, Step, Use, history_of
from tests.twin.chains.outcomes import Outcome, by_manager
from tests.twin.chains.provider import Received, Reply
from tests.twin.chains.servers import Program, Server
from tests.twin.session import PATCHES, TABLE

BATCH = 250
"""The number of histories that one server gets. Upstream becomes slower with each definition."""
AT_ONCE = 12
"""Upstream holds a create for two seconds if its definition is new. Other histories go on meanwhile."""
NAME = 'one'


def play(program: Program, seeds: Sequence[int]) -> Iterator[Outcome]:
    for start in range(0, len(seeds), BATCH):
        with program.server() as server, ThreadPoolExecutor(AT_ONCE) as pool:
            # Upstream's cache converts in the background, so a change of the webhook would race with it.
            server.start('--watch-cache=false', audit_rules=[{'level': 'None'}])
            for outcomes in pool.map(functools.partial(_play_history, server), seeds[start : start + BATCH]):
                yield from outcomes


def _play_history(server: Server, seed: int) -> list[Outcome]:
    with contextlib.closing(Client(server.side.kubeconfig)) as client:
        player = _Player(server, client, seed)
        outcomes = [*map(player.outcome, history_of(seed))]
    server.provider.take()
    return outcomes


class _Player:
    def __init__(self, server: Server, client: Client, seed: int) -> None:
        self._server = server
        self._client = client
        self._seed = seed
        self._group = f'history{seed}.example'
        self._definition: Definition | None = None
        self._behaviour = 'correct'
        self._revisions = 0
        self._resource_version = ''
        self._converted: list[Obj] = []
        """The objects that the webhook got during the current step."""
        server.provider.routes[self._group] = self._convert

    def _convert(self, received: Received) -> Reply:
        assert self._definition
        self._converted += received.body['request']['objects']
        return self._definition.respond(self._behaviour, received.body)

    def outcome(self, step: Step) -> Outcome:
        self._converted = []
        match step:
            case Behave():
                self._behaviour = step.behaviour
                return Outcome(self._seed, str(step), True, {})
            case Define():
                self._define(step.definition)
                return Outcome(self._seed, str(step), True, {})
        response = self._use(step)
        if response.code == 409:  # Upstream lists the conflicts of several managers in a random order.
            response.body.get('details', {}).get('causes', []).sort(key=lambda cause: sorted(cause.items()))
        seen: Obj = {'response': {'code': response.code, 'body': response.body}, 'warnings': sorted(response.warnings)}
        if step.verb in {'get', 'list'}:
            # How often a write converts is an internal matter of each server.
            seen['converted'] = self._converted
        if response.ok and step.verb not in {'list', 'delete'}:
            before, self._resource_version = self._resource_version, response.body['metadata']['resourceVersion']
            # An apply can change only its manager's time. Whether that is a write depends on the clock's second.
            if step.verb not in {'apply', 'force'}:
                seen['written'] = before != self._resource_version
        return Outcome(self._seed, str(step), response.ok, self._server.masked(_kept_nulls(by_manager(seen))))

    def _collection(self, version: str, namespace: str = 'default') -> str:
        return f'/apis/{self._group}/{version}/namespaces/{namespace}/widgets'

    def _use(self, step: Use) -> Answer:
        collection = self._collection(step.version)
        path = f'{collection}/{NAME}/{step.subresource}'.rstrip('/')
        query = {'fieldManager': step.manager}
        manifest = named(f'{self._group}/{step.version}', 'Widget', NAME)
        if isinstance(step.body, dict):
            manifest = merged(manifest, step.body)
        send = self._send
        match step.verb:
            case 'get' | 'delete':
                return send(Request(step.verb.upper(), path))
            case 'list':
                return send(Request('GET', collection))
            case 'create':
                return send(Request('POST', collection, manifest, query))
            case 'apply' | 'force':
                query['force'] = str(step.verb == 'force').lower()
                return send(Request('PATCH', path, manifest, query, {'Content-Type': PATCHES['apply']}))
            case 'merge' | 'json':
                return send(Request('PATCH', path, step.body, query, {'Content-Type': PATCHES[step.verb]}))
        current = send(Request('GET', path))
        if not current.ok:
            return current
        if step.verb == 'replace':
            manifest['metadata']['resourceVersion'] = current.body['metadata']['resourceVersion']
            return send(Request('PUT', path, manifest, query))
        assert isinstance(step.body, dict)
        edited = {part: current.body.get(part, {}) | fields for part, fields in step.body.items()}
        return send(Request('PUT', path, current.body | edited, query))

    def _send(self, request: Request) -> Answer:
        """Send a request. Upstream refuses one while it replaces a definition's handler, and clients then repeat it."""
        response: Answer = until_sync(
            lambda: self._client.send(request),
            lambda response: response.code != 503 or 'is shutting down' not in str(response.body),
            failure=SetupError,
        )
        return response

    def _define(self, definition: Definition) -> None:
        """Create or change the definition, and wait until it is in force.

        Upstream learns of it through an informer. So each revision has a column of its own, which a table must show.
        """
        self._revisions += 1
        column = {'name': f'Revision{self._revisions}', 'type': 'string', 'jsonPath': '.spec.image'}
        versions = [version | {'additionalPrinterColumns': [column]} for version in definition.versions()]
        spec = {'versions': versions, 'conversion': self._conversion(definition)}
        name = f'widgets.{self._group}'
        if self._definition is None:
            spec |= {'group': self._group, 'scope': 'Namespaced', 'names': {'kind': 'Widget', 'plural': 'widgets'}}
            self._must(Request('POST', CRDS.path(), named(CRDS.api_version, CRDS.kind, name, spec=spec)))
        else:
            if self._definition.specs.keys() - definition.specs.keys():
                self._set(f'{name}/status', '/status', {'storedVersions': [definition.storage]})
            self._set(name, '/spec', spec)
        self._definition = definition
        # A list of an empty namespace needs no conversion.
        table = Request('GET', self._collection(definition.served[0], 'kube-public'), headers=TABLE)
        until_sync(
            lambda: self._client.send(table),
            lambda response: response.ok and response.body['columnDefinitions'][-1]['name'] == column['name'],
            what=f'the definition {name} of the side "{self._server.side.name}"',
            failure=SetupError,
        )

    def _conversion(self, definition: Definition) -> Obj:
        if not definition.has_webhook:
            return {'strategy': 'None'}
        config = {'url': f'{self._server.provider.url}/{self._group}'}
        if definition.is_trusted:
            config['caBundle'] = base64.b64encode(self._server.side.authority.certificate_pem).decode()
        return {'strategy': 'Webhook', 'webhook': {'clientConfig': config, 'conversionReviewVersions': ['v1']}}

    def _set(self, name: str, part: str, fields: Obj) -> None:
        patch = [{'op': 'add', 'path': f'{part}/{key}', 'value': value} for key, value in fields.items()]
        self._must(Request('PATCH', f'{CRDS.path()}/{name}', patch, headers={'Content-Type': PATCHES['json']}))

    def _must(self, request: Request) -> None:
        response = self._client.send(request)
        if not response.ok:
            raise SetupError(f'the side "{self._server.side.name}" refused {request}: {response.body}')


def _kept_nulls(value: Any) -> Any:
    """A value with a text for each null. The mask reads null as absent, but a custom resource tells them apart."""
    if isinstance(value, dict):
        return {name: _kept_nulls(below) for name, below in value.items()}
    if isinstance(value, list):
        return [*map(_kept_nulls, value)]
    return '<null>' if value is None else value
