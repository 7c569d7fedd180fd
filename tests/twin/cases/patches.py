"""JSON patch, merge patch and strategic merge patch."""

from collections.abc import Iterable
from typing import Any

from kcore.meta.objects import Obj
from tests.twin.cases._objects import CONTAINER, config_map, deployment, thing, things
from tests.twin.cases._served import each_kind, given_and_settled
from tests.twin.session import Session


def _try(api: Session, obj: Obj, how: str, patches: Iterable[Any], **query: Any) -> None:
    for patch in patches:
        api.note = f'{how} {patch}'[:150]
        api.patch(obj, patch, how, dryRun='All', **query)


def json_operations_meet_every_sort_of_path(api: Session) -> None:
    api.define(things())
    obj = api.given(thing(spec={'free': {'list': ['a', 'b'], 'text': 'a', 'a/b': 1}}))
    ends = (
        'text',
        'none',
        'none/a',
        'text/a',
        'a~1b',
        '',
        *(f'list/{i}' for i in ('0', '2', '-', '-1', '-3', '-4', '01', 'a')),
    )
    for path in (*(f'/spec/free/{end}' for end in ends), '', 'spec', 'x/spec/maybe'):
        operations: list[Obj] = [{'op': 'remove', 'path': path}]
        operations += [{'op': op, 'path': path, 'value': v} for op in ('add', 'replace', 'test') for v in ('a', None)]
        for op in ('copy', 'move'):
            operations += [
                {'op': op, 'path': path, 'from': '/spec/free/text'},
                {'op': op, 'from': path, 'path': '/spec/free/new'},
            ]
        _try(api, obj, 'json', ([operation] for operation in operations))


def a_json_patch_is_malformed(api: Session) -> None:
    obj = api.given(config_map(labels={'a': 'b'}))
    add = {'op': 'add', 'path': '/metadata/labels/k'}
    operations = (
        add,
        {},
        None,
        1,
        {'op': 'x', 'path': '/a'},
        {'op': 1},
        {'op': 'add'},
        {'op': 'copy', 'path': '/a'},
        add | {'x': 1, 'y': 2},
    )
    for validation in ('Warn', 'Strict'):
        _try(
            api, obj, 'json', ([], {}, b'null', b'', b'[', b'1', *([o] for o in operations)), fieldValidation=validation
        )
    api.note = 'too many'
    api.patch(obj, [add] * 10_001, 'json')


def a_merge_patch_is_malformed(api: Session) -> None:
    obj = api.given(config_map())
    for how in ('merge', 'strategic'):
        _try(api, obj, how, ({}, [], b'null', b'', b'{', b'"a"', b'{"data":{"a":"1","a":"2"}}'))
        _try(api, obj, how, ({},), force=True)
        api.patch(config_map('none'), b'{', how)
    for media in ('application/json', 'text/plain', 'application/merge-patch+json; charset=utf-8'):
        api.patch(obj, {}, headers={'Content-Type': media})


def the_result_does_not_decode(api: Session) -> None:
    api.define(things())
    for obj in (api.given(deployment()), api.given(thing(spec={}))):
        changes = (
            {'spec': {'replicas': '2'}},
            {'spec': 1},
            {'metadata': {'labels': {'a': 1}}},
            {'kind': 'Secret'},
            {'apiVersion': 'v1'},
            {'kind': None},
            {'apiVersion': None},
        )
        for how in ('merge', 'strategic'):
            _try(api, obj, how, changes)
            for validation in ('Ignore', 'Warn', 'Strict'):
                _try(api, obj, how, ({'spec': {'x': 1, 'y': 2}},), fieldValidation=validation)


def a_patch_changes_the_metadata(api: Session) -> None:
    obj = api.given(config_map(generateName='a-', labels={'a': 'b'}))
    time = '2020-01-01T00:00:00Z'
    changes = {
        'name': 'b',
        'namespace': 'b',
        'uid': 'x',
        'resourceVersion': '1',
        'generation': 5,
        'generateName': 'b-',
        'creationTimestamp': time,
        'deletionTimestamp': time,
        'deletionGracePeriodSeconds': 1,
        'labels': {'a': None},
    }
    _try(api, obj, 'merge', ({'metadata': {key: value}} for key in changes for value in (changes[key], None)))
    _try(api, obj, 'merge', ({'metadata': None}, {'metadata': {'resourceVersion': 'x'}}))


def every_kind_gets_a_bad_prefix_and_a_repeated_owner(api: Session) -> None:
    owner = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'a', 'uid': 'a'}
    for obj, _ in each_kind(api):
        given_and_settled(api, obj)
        for metadata in ({'generateName': 'a:b'}, {'generateName': '..'}, {'ownerReferences': [owner, owner]}):
            api.patch(obj, {'metadata': metadata}, dryRun='All')


def a_merge_patch_has_nulls_in_a_list(api: Session) -> None:
    api.define(things())
    obj = api.given(thing(spec={'free': {'list': [], 'map': {'a': 1}}}))
    _try(api, obj, 'merge', ({'spec': {'free': {key: [{'a': None}, None]}}} for key in ('list', 'new')))


def a_strategic_patch_has_directives(api: Session) -> None:
    env = [{'name': name, 'value': '1'} for name in 'abc']
    obj = deployment(
        {'containers': [CONTAINER | {'env': env, 'args': ['a']}], 'volumes': [{'name': 'v', 'emptyDir': {}}]}
    )
    obj['metadata'] |= {'labels': {'a': 'b'}, 'finalizers': ['a.b/a', 'a.b/b']}
    api.given(obj)
    a, b, c, new = ({'name': name} for name in 'abcn')
    replace = {'$patch': 'replace'}
    delete = {'$patch': 'delete'}
    in_container = (
        {'env': [new]},
        {'env': [c, a]},
        {'env': [c, new, b]},
        {'env': [b | delete]},
        {'env': [new, replace]},
        {'env': []},
        {'env': [a | {'value': None}]},
        {'env': [new, new | {'value': '2'}]},
        {'env': [a | replace]},
        {'env': None},
        {'$setElementOrder/env': [c, a]},
        {'$setElementOrder/env': [b, new, a], 'env': [new]},
        {'$setElementOrder/env': [c, a], 'env': [b | delete]},
        {'$setElementOrder/ports': [{'containerPort': 1}], 'ports': [{'containerPort': 1}]},
        {'args': ['b']},
        {'$deleteFromPrimitiveList/args': ['a']},
        {'ports': [{'containerPort': 1} | delete]},
        {'securityContext': {'runAsUser': 1} | replace},
        {'resources': {'limits': {'cpu': '1', 'memory': None}}},
    )
    in_pod = (
        *({'containers': [{'name': 'c'} | change]} for change in in_container),
        {'containers': [{'name': 'd', 'image': 'a', '$setElementOrder/env': [a], 'env': [a], 'args': None}]},
        {'volumes': [{'name': 'v', 'secret': {'secretName': 'a'}, '$retainKeys': ['name', 'secret']}]},
        {'tolerations': [replace, {'operator': 'Exists'}]},
    )
    in_metadata = (
        {'labels': {'c': 'd'} | replace},
        {'labels': delete},
        {'annotations': {'c': 'd'} | replace},
        {'finalizers': ['a.b/c', 'a.b/a']},
        {'$deleteFromPrimitiveList/finalizers': ['a.b/a']},
        {'$deleteFromPrimitiveList/finalizers': 'a.b/a'},
        {'$setElementOrder/finalizers': ['a.b/b', 'a.b/a']},
    )
    in_spec = (
        *({'template': {'spec': change}} for change in in_pod),
        *({'strategy': {'type': 'Recreate', '$retainKeys': keys}} for keys in (['type'], [], 'type')),
    )
    _try(api, obj, 'strategic', (*({'spec': s} for s in in_spec), *({'metadata': m} for m in in_metadata), delete))
