"""Error bodies of the generic verbs: paths, methods, options and metadata."""

from typing import Any

from kcore.meta.objects import Obj
from tests.twin.cases._objects import GROUP, config_map, named, thing, things
from tests.twin.session import Session


def paths_and_methods_are_unknown(api: Session) -> None:
    api.define(things())
    own = f'namespaces/{api.namespace}'
    paths = (
        '/none',
        '/api/v2',
        '/api/v2/pods',
        '/apis/none',
        '/apis/none/v1',
        '/apis/none/v1/things',
        '/apis/apps/v2',
        '/apis/apps/v2/deployments',
        '/apis/apps/v1/things',
        '/api/v1/things',
        '/api/v1/pods/a',
        f'/api/v1/{own}/nodes',
        f'/api/v1/{own}/pods/a/none',
        f'/api/v1/{own}/pods/a',
        f'/api/v1/{own}/pods/a/',
        f'/api/v1/{own}/bindings',
        '/apis/authentication.k8s.io/v1/tokenreviews/a',
        '/api/v1/namespaces/none/configmaps/a',
        f'/api/v1/{own}/configmaps/a%25b',
        f'/apis/{GROUP}/v1/none',
        f'/apis/{GROUP}/v3/things',
        f'/apis/{GROUP}/v1/things/a',
        f'/apis/{GROUP}/v1/{own}/things/a/none',
    )
    for path in paths:
        for method in ('GET', 'POST', 'DELETE'):
            api.send(method, path, {} if method == 'POST' else None)
    for path in (
        '/api',
        '/api/v1',
        '/version',
        '/api/v1/configmaps',
        f'/api/v1/{own}/configmaps',
    ):
        for method in ('PUT', 'PATCH', 'OPTIONS'):
            api.send(method, path, {})
    api.send('GET', '/api/v1/componentstatuses', watch=True)


def write_options_are_checked(api: Session) -> None:
    obj = api.given(config_map())
    queries: tuple[dict[str, Any], ...] = (
        {'dryRun': 'x'},
        {'dryRun': ''},
        {'fieldManager': 'a' * 129},
        {'fieldManager': 'a\n'},
        {'fieldValidation': 'x'},
    )
    for query in queries:
        api.note = str(query)[:40]
        api.create(config_map(), **query)
        api.update(obj, **query)
        api.patch(obj, {}, **query)
        api.patch(obj, {}, force=True, **query)


def metadata_is_validated(api: Session) -> None:
    api.define(things())
    owner = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'a', 'uid': 'x'}
    owners: tuple[list[Obj], ...] = (
        [{}],
        [owner, owner],
        [owner | {'kind': 'Event'}],
        [owner | {'apiVersion': 'a/b/c'}],
        [owner | {'controller': True, 'uid': uid} for uid in 'xy'],
    )
    time = '2020-01-01T00:00:00Z'
    changes: tuple[Obj, ...] = (
        {'name': ''},
        {'name': 'a/b'},
        {'name': '..'},
        {'name': 'A'},
        {'name': '', 'generateName': 'A-'},
        {'generateName': 'a/'},
        {'namespace': 'b'},
        {'uid': 'x'},
        {'generation': -1},
        {'generation': 5},
        {'resourceVersion': '1'},
        {'selfLink': '/a'},
        {'creationTimestamp': time},
        {'deletionTimestamp': time},
        {'deletionGracePeriodSeconds': 1},
        {'labels': {'a b': 'c d'}},
        {'labels': {'/a': '', 'a/': '', '': ''}},
        {'annotations': {'A.b/c': '', 'a b': ''}},
        {'annotations': {'a': 'b' * 262_144}},
        {'finalizers': ['a']},
        {'finalizers': ['a b']},
        {'finalizers': ['']},
        {'finalizers': ['a.b/c', 'a.b/c']},
        {'finalizers': ['orphan', 'foregroundDeletion']},
        *({'ownerReferences': refs} for refs in owners),
    )
    for obj in (config_map(), thing(), named('rbac.authorization.k8s.io/v1', 'Role')):
        stored = api.given(obj)
        for change in changes:
            api.note = f'{obj["kind"]} {change}'[:120]
            api.create(obj | {'metadata': {'name': 'b'} | change}, dryRun='All')
            api.send('PUT', api.path(obj), stored | {'metadata': stored['metadata'] | change}, dryRun='All')


def an_object_is_there_or_not(api: Session) -> None:
    api.define(things())
    for obj in (config_map(), thing(), named('coordination.k8s.io/v1', 'Lease')):
        api.note = obj['kind']
        for metadata in ({}, {'uid': 'x'}, {'resourceVersion': '1'}):
            with api.temporary():
                api.update(obj | {'metadata': {'name': 'a', **metadata}})
        api.patch(obj, {})
        api.create(obj)
        api.create(obj)
        api.create(obj | {'metadata': {'name': 'a', 'generateName': 'a-'}})
        api.update(obj)
        api.create(obj | {'metadata': {'name': 'a', 'namespace': 'none'}})
