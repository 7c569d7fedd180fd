"""DELETE: options, preconditions, finalizers, grace periods and collections."""

from typing import Any

from kcore.meta.objects import Obj
from tests.twin.cases._objects import CONTAINER, LABELS, config_map, deployment, named, pod, thing, things
from tests.twin.session import Session

_HELD = {'finalizers': ['a.b/c']}


def options_are_read(api: Session) -> None:
    obj = api.given(config_map())
    bodies: tuple[Any, ...] = (
        {'preconditions': {'uid': 'x'}},
        {'preconditions': {'resourceVersion': '1'}},
        {'preconditions': {'uid': ''}},
        {'preconditions': 1},
        {'propagationPolicy': 'x'},
        {'propagationPolicy': ''},
        {'propagationPolicy': 'Orphan', 'orphanDependents': True},
        {'propagationPolicy': 1},
        {'gracePeriodSeconds': '1'},
        {'gracePeriodSeconds': -1},
        {'dryRun': ['x']},
        {'dryRun': 'All'},
        {'x': 1},
        {'orphanDependents': 'a'},
        {'kind': 'DeleteOptions', 'apiVersion': 'meta.k8s.io/v1'},
    )
    for body in bodies:
        api.note = str(body)
        api.delete(obj, {'dryRun': ['All']} | body)
    for query in (
        {'propagationPolicy': 'x'},
        {'gracePeriodSeconds': 'x'},
        {'orphanDependents': True},
        {'uid': 'x'},
        {'resourceVersion': '1'},
    ):
        api.note = str(query)
        api.delete(obj, dryRun='All', **query)
    api.note = 'a body hides the query'
    api.send('DELETE', api.path(obj), b'{')
    api.delete(obj, {}, dryRun='All')
    api.delete(obj)


def each_kind_answers_in_its_way(api: Session) -> None:
    api.define(things())
    template = {'metadata': {'labels': LABELS}, 'spec': {'containers': [CONTAINER], 'restartPolicy': 'Never'}}
    objects = (
        config_map(),
        deployment(),
        thing(),
        pod(),
        pod(nodeName='n'),
        named('v1', 'ServiceAccount'),
        named('batch/v1', 'Job', spec={'template': template}),
        named('v1', 'Event', involvedObject={'namespace': api.namespace}),
    )
    policies: tuple[Obj, ...] = (
        {},
        {'propagationPolicy': 'Foreground'},
        {'orphanDependents': True},
        {'orphanDependents': False},
    )
    for obj in objects:
        for metadata in ({}, _HELD):
            for options in policies:
                api.note = f'{obj["kind"]} {metadata} {options}'
                with api.temporary():
                    api.given(obj | {'metadata': {'name': 'a', **metadata}})
                    api.delete(obj, options)
                    api.delete(obj, {'propagationPolicy': 'Background'})


def an_object_waits_for_its_finalizer(api: Session) -> None:
    obj = api.given(config_map(**_HELD))
    api.delete(obj)
    api.create(config_map())
    for metadata in (
        {'finalizers': ['a.b/c', 'a.b/d']},
        {'deletionTimestamp': None},
        {'deletionGracePeriodSeconds': 5},
    ):
        api.patch(obj, {'metadata': metadata})
    api.patch(obj, {'metadata': {'finalizers': None}, 'data': {'a': 'last'}})
    api.get(obj)


def a_grace_period_only_shrinks(api: Session) -> None:
    obj = api.given(pod(nodeName='n'))
    for seconds in (100, 200, None, 50, -1, 0, 0):
        api.delete(obj, {'gracePeriodSeconds': seconds})


def a_watcher_sees_a_deletion(api: Session) -> None:
    for obj in (pod(), config_map(), config_map('b', **_HELD)):
        api.note = f'{obj["kind"]} {obj["metadata"]}'
        version = api.given(obj)['metadata']['resourceVersion']
        if api.delete(obj).body['metadata'].get('finalizers'):
            api.patch(obj, {'metadata': {'finalizers': None, 'labels': {'a': 'b'}}})
        api.list(obj, watch=True, timeoutSeconds=1, resourceVersion=version)


def a_namespace_waits_for_its_content(api: Session) -> None:
    obj = api.given(named('v1', 'Namespace', f'{api.namespace}-doomed'))
    api.delete(obj, {'preconditions': {'uid': 'x'}})
    api.delete(obj, {'propagationPolicy': 'Foreground', 'dryRun': ['All']})
    api.delete(obj)
    api.delete(obj)
    api.create(config_map(namespace=obj['metadata']['name']))
    api.update(named('v1', 'Namespace', obj['metadata']['name'], {'labels': {'a': 'b'}}), 'finalize')
    api.get(obj)
    api.delete(named('v1', 'Namespace', 'default'))
    api.send('DELETE', '/api/v1/namespaces', dryRun='All')


def a_collection_is_deleted(api: Session) -> None:
    for name, metadata in (('a', {}), ('b', _HELD), ('c', {'labels': LABELS})):
        api.given(config_map(name, **metadata))
    path = api.collection(config_map())
    for query in (
        {'dryRun': 'All'},
        {'labelSelector': '('},
        {'fieldSelector': 'x=y'},
        {'labelSelector': 'app'},
        {'limit': 1},
        {},
        {},
    ):
        api.send('DELETE', path, **query)
    api.send('DELETE', '/api/v1/configmaps', dryRun='All')
