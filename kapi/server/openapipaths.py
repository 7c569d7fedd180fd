"""The paths and operations of an OpenAPI v3 document.

kubectl learns from them which kind a path serves, whether the server validates fields, and which patches it takes.
Client generators name their methods after them. Upstream describes custom resources with other code than built-in
kinds, so the two differ in details.
Source: apiserver pkg/endpoints/installer.go, apiextensions-apiserver pkg/controller/openapi/builder/builder.go.
"""

import re
from collections.abc import Iterable, Iterator

from kapi.registry.kind import Kind
from kapi.schemas.openapi import META_V1_PACKAGE, schema_reference
from kapi.server.discovery import Advertised
from kapi.server.schemas import Schemas
from kcore.features import ungated
from kcore.meta.gvk import NAMESPACES, Resource
from kcore.meta.objects import Obj

_JSON = 'application/json'
_YAML = 'application/yaml'
_PROTOBUF = 'application/vnd.kubernetes.protobuf'
_STREAMS = (f'{_JSON};stream=watch', f'{_PROTOBUF};stream=watch')
_PATCHES = ('json-patch+json', 'merge-patch+json', 'strategic-merge-patch+json', 'apply-patch+yaml')
_ACTIONS = {'create': 'post', 'update': 'put'}
"""The `x-kubernetes-action` of each verb whose action has another name."""
_METHODS = {'list': 'get', 'watch': 'get', 'watchlist': 'get', 'deletecollection': 'delete'}
_ID_VERBS = {'get': 'read', 'post': 'create', 'put': 'replace', 'deletecollection': 'delete', 'watchlist': 'watch'}
"""The verb in an operation's id, for each action where it differs."""
_WRITE = ('dryRun', 'fieldManager', 'fieldValidation')
_LIST = ('allowWatchBookmarks', 'continue', 'fieldSelector', 'labelSelector', 'limit', 'resourceVersion',
         'resourceVersionMatch', 'sendInitialEvents', 'timeoutSeconds', 'watch')  # fmt: skip
_DELETE = (
    'dryRun',
    'gracePeriodSeconds',
    'ignoreStoreReadErrorWithClusterBreakingPotential',
    'orphanDependents',
    'propagationPolicy',
)
_STREAM = ('container', 'stderr', 'stdin', 'stdout', 'tty')
_QUERY = {
    'list': _LIST,
    'watch': _LIST,
    'watchlist': _LIST,
    'deletecollection': tuple(sorted(_DELETE + _LIST[1:-1])),
    'delete': _DELETE,
    'post': _WRITE,
    'put': _WRITE,
    'patch': (*_WRITE, 'force'),
}
_CUSTOM_QUERY = _QUERY | {'get': ('resourceVersion',), 'deletecollection': _LIST}
_CONNECTIONS = {'attach': _STREAM, 'exec': ('command', *_STREAM), 'portforward': ('ports',), 'proxy': ('path',)}
_LOG = (
    'container',
    'follow',
    'insecureSkipTLSVerifyBackend',
    'limitBytes',
    'previous',
    'sinceSeconds',
    'stream',
    'tailLines',
    'timestamps',
)
_INTEGERS = {'gracePeriodSeconds', 'limit', 'limitBytes', 'ports', 'sinceSeconds', 'tailLines', 'timeoutSeconds'}
_BOOLEANS = {
    'allowWatchBookmarks',
    'follow',
    'force',
    _DELETE[2],
    'insecureSkipTLSVerifyBackend',
    'orphanDependents',
    'previous',
    'sendInitialEvents',
    *_STREAM[1:],
    'timestamps',
    'watch',
}
_SUCCESSES = {'post': ('201', '202'), 'put': ('201',), 'patch': ('201',), 'delete': ('202',)}
"""The success codes of each action, besides 200."""
_TEXT = {'type': 'string'}


def discovery_path(r: Resource) -> Obj:
    """The OpenAPI path that describes the discovery of a built-in group and version."""
    group, tag = _names(r)
    answer = _responses('get', schema_reference(f'{META_V1_PACKAGE}.APIResourceList'), (_JSON, _YAML, _PROTOBUF))
    root = f'/apis/{r.api_version}/' if r.group else f'/api/{r.version}/'
    return {root: {'get': {'operationId': f'get{group}APIResources', 'tags': [tag], 'responses': answer}}}


class Paths:
    """Builds the OpenAPI paths of one kind."""

    def __init__(self, kind: Kind, schemas: Schemas) -> None:
        self._kind = kind
        self._r = kind.resource
        self._schemas = schemas
        self._custom = not schemas.builtin(kind.resource)

    def all(self, subresources: Iterable[Advertised]) -> Obj:
        return {path: _item(path, operations) for path, operations in self._operations(subresources) if operations}

    def _operations(self, subresources: Iterable[Advertised]) -> Iterator[tuple[str, Obj]]:
        r = self._r
        verbs = self._kind.verbs
        base = r.path('{namespace}') if r.namespaced else r.path()
        one = f'{base}/{{name}}'
        yield base, self._by_method(v for v in verbs if v in {'list', 'create', 'deletecollection'})
        yield one, self._by_method(v for v in verbs if v in {'get', 'update', 'patch', 'delete'})
        if r.namespaced and 'list' in verbs:
            yield r.path(), self._by_method(['list'], 'ForAllNamespaces')
        if 'watch' in verbs and not self._custom:
            watches = [(base, 'watchlist', 'List'), (one, 'watch', '')]
            if r.namespaced:
                watches.append((r.path(), 'watchlist', 'ListForAllNamespaces'))
            for path, action, suffix in watches:
                yield path.replace(f'/{r.version}/', f'/{r.version}/watch/', 1), self._by_method([action], suffix)
        for sub in subresources:
            path = f'{one}/{sub.name}'
            if sub.name in _CONNECTIONS:
                yield path, self._connections(sub)
                if sub.name == 'proxy':
                    yield f'{path}/{{path}}', self._connections(sub, 'WithPath')
            else:
                yield path, self._by_method(sub.verbs, sub.name.title(), sub.body)

    def _by_method(self, verbs: Iterable[str], suffix: str = '', body: Resource | None = None) -> Obj:
        actions = (_ACTIONS.get(verb, verb) for verb in verbs)
        return {_METHODS.get(action, action): self._operation(action, suffix, body or self._r) for action in actions}

    def _operation(self, action: str, suffix: str, body: Resource) -> Obj:
        custom = self._custom
        name = self._schemas.name(body)
        schema = answer = schema_reference(name) if self._schemas.known(body) else {'type': 'object'}
        media: tuple[str, ...] = (_JSON, _YAML) if custom else (_JSON, _YAML, _PROTOBUF)
        query = (_CUSTOM_QUERY if custom else _QUERY).get(action, ())
        if 'sendInitialEvents' in query and self._schemas.gates.is_enabled(ungated.OPENAPI_SHARD_SELECTOR):
            query = tuple(sorted((*query, 'shardSelector')))
        request: Obj = {}
        if action in {'list', 'watch', 'watchlist'}:
            listed = name.removesuffix(body.kind) + self._kind.list_kind
            answer = schema_reference(listed if action == 'list' else f'{META_V1_PACKAGE}.WatchEvent')
            media += () if custom else _STREAMS
        elif action in {'delete', 'deletecollection'}:
            if action != 'delete' or not self._kind.strategy.returns_deleted_object or body == NAMESPACES:
                answer = schema_reference(f'{META_V1_PACKAGE}.Status')
            if action == 'delete' or not custom:
                request = _content(schema_reference(f'{META_V1_PACKAGE}.DeleteOptions'), media if custom else ['*/*'])
        elif action == 'patch':
            patches = [f'application/{patch}' for patch in _PATCHES if not (custom and 'strategic' in patch)]
            request = _content(schema_reference(f'{META_V1_PACKAGE}.Patch'), patches) | {'required': True}
        elif action != 'get':
            request = _content(schema, media if custom else ['*/*']) | {'required': True}
        elif suffix == 'Log':
            answer = _TEXT
            media = ('text/plain', *media)
            query = _LOG
        collection = 'Collection' if action == 'deletecollection' else ''
        verb = _ID_VERBS.get(action, action), collection
        found = self._labels(action, verb, suffix, self._r if custom else body)
        found['responses'] = _responses('' if custom and action == 'patch' else action, answer, media)
        return found | {'parameters': query} | ({'requestBody': request} if request else {})

    def _connections(self, sub: Advertised, suffix: str = '') -> Obj:
        methods = ('get', 'post', *(('put', 'delete', 'options', 'head', 'patch') if sub.name == 'proxy' else ()))
        return {
            method: self._labels('connect', ('connect', method.title()), sub.name.title() + suffix, sub.body or self._r)
            | {'responses': _responses('connect', _TEXT, ['*/*']), 'parameters': _CONNECTIONS[sub.name]}
            for method in methods
        }

    def _labels(self, action: str, verb: tuple[str, str], suffix: str, body: Resource) -> Obj:
        """An operation's id, tags and extensions.

        The two parts of `verb` stand around the group: `deleteAppsV1CollectionNamespacedDeployment`.
        """
        group, tag = _names(self._r)
        scope = 'Namespaced' if self._r.namespaced and not suffix.endswith('ForAllNamespaces') else ''
        return {
            'operationId': f'{verb[0]}{group}{verb[1]}{scope}{self._r.kind}{suffix}',
            'tags': [tag],
            'x-kubernetes-action': action,
            'x-kubernetes-group-version-kind': {'group': body.group, 'version': body.version, 'kind': body.kind},
        }


def _names(r: Resource) -> tuple[str, str]:
    """The spelling of a group and version in an operation's id and in its tag: `AppsV1`, `apps_v1`."""
    first, *rest = re.split('[.-]', r.group.removesuffix('.k8s.io') or 'core')
    tail = ''.join(map(str.capitalize, rest))
    return f'{first.capitalize()}{tail}{r.version.capitalize()}', f'{first}{tail}_{r.version}'


def _content(schema: Obj, media: Iterable[str]) -> Obj:
    return {'content': {name: {'schema': schema} for name in media}}


def _responses(action: str, schema: Obj, media: Iterable[str]) -> Obj:
    success = {'description': 'OK', **_content(schema, media)}
    return dict.fromkeys(('200', *_SUCCESSES.get(action, ())), success) | {'401': {'description': 'Unauthorized'}}


def _item(path: str, operations: Obj) -> Obj:
    """A path item, which holds the parameters that all its operations share."""
    shared = set.intersection(*({*operation['parameters']} for operation in operations.values()))
    for operation in operations.values():
        own = [_parameter(name) for name in operation.pop('parameters') if name not in shared]
        if own:
            operation['parameters'] = own
    if operations.get('get', {}).get('x-kubernetes-action') != 'connect':
        shared.add('pretty')
    parameters = [_parameter(name, 'path') for name in re.findall('{(.+?)}', path)] + [*map(_parameter, shared)]
    return operations | {'parameters': sorted(parameters, key=lambda parameter: parameter['name'])}


def _parameter(name: str, place: str = 'query') -> Obj:
    if name in _INTEGERS:
        kind = 'integer'
    elif name in _BOOLEANS:
        kind = 'boolean'
    else:
        kind = 'string'
    found = {'name': name, 'in': place, 'schema': {'type': kind, 'uniqueItems': True}}
    return found | {'required': True} if place == 'path' else found
