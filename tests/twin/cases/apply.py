"""Server-side apply and managedFields: merging, conflicts, pruning, and managers across versions."""

import random
from collections.abc import Callable
from itertools import product
from typing import Any

from kcore.meta.lastapplied import LAST_APPLIED
from kcore.meta.objects import Obj
from tests.twin.cases._objects import CONTAINER, config_map, deployment, named, pod, thing, things
from tests.twin.session import Session


def _some(rng: random.Random, **choices: Any) -> Obj:
    return {key: value for key, value in choices.items() if rng.random() < 0.5}


def _names(rng: random.Random) -> list[str]:
    return rng.sample('abcd', rng.randrange(4))


def _take_turns(api: Session, make: Callable[[random.Random], Obj]) -> None:
    """Three managers apply and patch one object at random."""
    for seed in range(8):
        rng = random.Random(seed)
        with api.temporary():
            for step in range(12):
                api.note = f'seed {seed}, step {step}'
                obj = make(rng)
                manager = rng.choice('xyz')
                if step and rng.random() < 0.25:
                    api.patch(obj, obj, fieldManager=manager)
                elif api.apply(obj, manager).code == 409:
                    api.apply(obj, manager, force=True)


def managers_share_a_deployment(api: Session) -> None:
    def container(rng: random.Random, name: str) -> Obj:
        optional = _some(
            rng,
            env=[{'name': n, 'value': rng.choice(['', '1'])} for n in _names(rng)],
            ports=[{'containerPort': ord(n)} for n in _names(rng)],
            args=_names(rng),
            resources={'limits': _some(rng, cpu=rng.choice(['1', '500m']), memory='1Gi')},
            securityContext=_some(rng, runAsUser=1, privileged=False),
        )
        return {'name': name, 'image': rng.choice(['a:1', 'b:1']), **optional}

    def make(rng: random.Random) -> Obj:
        template = _some(
            rng,
            initContainers=[container(rng, n) for n in _names(rng)],
            nodeSelector=_some(rng, a='1', b='2'),
            hostNetwork=False,
        )
        strategy = _some(rng, rollingUpdate=_some(rng, maxSurge=2))
        obj = deployment(template, **_some(rng, replicas=rng.randrange(3), strategy=strategy))
        obj['metadata'] |= _some(
            rng, labels=dict.fromkeys(_names(rng), 'v'), finalizers=[f'a.b/{n}' for n in _names(rng)]
        )
        return obj

    _take_turns(api, make)


def managers_share_a_custom_resource(api: Session) -> None:
    def make(rng: random.Random) -> Obj:
        def pair() -> Obj:
            return _some(rng, a=rng.choice('12'), b='1')

        spec = _some(
            rng,
            pair=pair(),
            whole=pair(),
            pairs={n: pair() for n in _names(rng)},
            list=[pair()],
            set=_names(rng),
            items=[{'name': n, **_some(rng, pair=pair())} for n in _names(rng)],
            maybe=rng.choice([None, 'a']),
            free={n: rng.choice([1, [1], pair()]) for n in _names(rng)},
        )
        return thing(rng.choice(['v1', 'v1', 'v2']), spec=spec)

    api.define(things())
    _take_turns(api, make)


def nulls_and_empty_values_are_applied(api: Session) -> None:
    api.define(things())
    full = {'pair': {'a': '1'}, 'whole': {'a': '1'}, 'set': ['a'], 'list': [{}], 'replicas': 1}
    for manager in ('x', 'y'):
        for key, value in full.items():
            for empty in (None, type(value)()):
                api.note = f'{manager}: {key} {empty}'
                with api.temporary():
                    api.apply(thing(spec=full), 'x')
                    api.apply(thing(spec={key: empty}), manager, force=True)
    for data in (None, {}, {'a': None}):
        api.note = f'data {data}'
        api.apply(config_map(), 'x', force=True)
        api.apply(config_map() | {'data': data}, 'y', force=True)
        api.apply(config_map() | {'data': data}, 'x', force=True)


def unknown_fields_are_applied_below_a_preserved_object(api: Session) -> None:
    pair = {'type': 'object', 'properties': {'a': {'type': 'string'}}}
    parts = {
        'pair': (pair, {'a': '1', 'unknown': 1}),
        'whole': (pair | {'x-kubernetes-map-type': 'atomic'}, {'unknown': 1}),
        'pairs': ({'type': 'object', 'additionalProperties': pair}, {'b': {'unknown': 1}}),
        'list': ({'type': 'array', 'items': pair}, [{'unknown': 1}]),
        'empty': ({'type': 'object'}, {'unknown': 1}),
        'inner': (pair | {'x-kubernetes-embedded-resource': True}, named('v1', 'A', metadata={'unknown': 1})),
    }
    closed = {'type': 'object', 'properties': {name: schema for name, (schema, _) in parts.items()}}
    parents = {'closed': closed, 'preserved': closed | {'x-kubernetes-preserve-unknown-fields': True}}
    definition = things()
    for version in definition['spec']['versions']:
        version['schema']['openAPIV3Schema']['properties'] |= parents
    api.define(definition)
    for parent, (name, (_, value)), validation in product(parents, parts.items(), ('Warn', 'Strict')):
        api.note = f'{parent}.{name}, {validation}'
        with api.temporary():
            for manager in ('x', 'x', 'y'):
                api.apply(thing() | {parent: {name: value}}, manager, fieldValidation=validation)


def a_configuration_is_refused(api: Session) -> None:
    api.patch(config_map(), config_map(), 'apply')
    for exists in (False, True):
        for metadata in (
            {'name': 'b'},
            {'name': None},
            {'uid': 'x'},
            {'resourceVersion': '1'},
            {'managedFields': []},
            {'namespace': 'b'},
        ):
            api.note = f'{metadata}, exists: {exists}'
            with api.temporary():
                api.patch(config_map(), config_map(**metadata), 'apply', fieldManager='x')
        for change in ({'apiVersion': 'v2'}, {'kind': 'Secret'}, {'kind': None}):
            api.patch(config_map(), config_map() | change, 'apply', fieldManager='x')
        api.create(config_map())
    twice = b'apiVersion: v1\nkind: ConfigMap\ndata: {a: b}\ndata: {a: b}\n'
    for body in (twice, b'', b'[]', b'a: [', b'null'):
        for validation in ('Warn', 'Strict'):
            api.patch(config_map(), body, 'apply', fieldManager='x', fieldValidation=validation)


def conflicts_name_their_managers(api: Session) -> None:
    api.create(deployment(replicas=1, paused=True), fieldManager='creator')
    api.apply(deployment(replicas=1), 'sharer')
    api.apply(deployment({'containers': [CONTAINER | {'image': 'b'}]}, replicas=2, paused=False))
    api.apply(deployment(revisionHistoryLimit=1))


def kubectl_takes_over_from_client_side_apply(api: Session) -> None:
    last = '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"a":"b","c":"old"}}'
    stored = config_map(annotations={LAST_APPLIED: last}) | {'data': {'a': 'b', 'c': 'edited'}}
    api.create(stored, fieldManager='kubectl-client-side-apply')
    api.apply(config_map() | {'data': {'a': 'new', 'c': 'new'}}, 'kubectl')
    api.apply(config_map() | {'data': {'a': 'new'}}, 'kubectl')


def a_client_writes_managed_fields(api: Session) -> None:
    entry = {
        'manager': 'm',
        'operation': 'Apply',
        'apiVersion': 'v1',
        'fieldsType': 'FieldsV1',
        'fieldsV1': {'f:data': {'f:z': {}}},
    }
    for entries in ([], [{}], None, [entry], [entry | {'operation': 'x'}], [entry | {'manager': 'm' * 129}]):
        api.note = str(entries)[:60]
        with api.temporary():
            api.create(config_map(managedFields=entries), dryRun='All')
            api.create(config_map())
            api.patch(config_map(), {'metadata': {'managedFields': entries}, 'data': {'c': 'd'}})
            api.patch(config_map(), {'data': {'e': 'f'}}, fieldManager='later')
            api.apply(config_map() | {'data': {'a': 'new'}})


def the_oldest_updaters_are_merged(api: Session) -> None:
    api.create(config_map(), fieldManager='a')
    for name in 'bcdefghijklm':
        api.patch(config_map(), {'data': {name: ''}}, fieldManager=name)


def managers_use_two_versions_of_an_autoscaler(api: Session) -> None:
    def autoscaler(version: str, **spec: Any) -> Obj:
        target = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'a'}
        return named(
            f'autoscaling/{version}',
            'HorizontalPodAutoscaler',
            spec={'scaleTargetRef': target, 'maxReplicas': 3, **spec},
        )

    cpu = {'type': 'Resource', 'resource': {'name': 'cpu', 'target': {'type': 'Utilization', 'averageUtilization': 60}}}
    api.apply(autoscaler('v1', targetCPUUtilizationPercentage=50, minReplicas=2), 'x')
    api.apply(autoscaler('v2', metrics=[cpu]), 'y')
    api.apply(autoscaler('v2', metrics=[cpu]), 'x')
    api.patch(autoscaler('v1'), {'spec': {'targetCPUUtilizationPercentage': 70}}, fieldManager='z')
    api.apply(autoscaler('v2', metrics=[cpu]), 'x')


def subresources_have_their_own_managers(api: Session) -> None:
    api.define(things())
    for obj, status in (
        (deployment(replicas=1), {'replicas': 1}),
        (thing(spec={'replicas': 1}), {'replicas': 1}),
        (pod(), {'message': 'a'}),
    ):
        api.note = obj['kind']
        bare = named(obj['apiVersion'], obj['kind'])
        api.apply(bare | {'status': status}, 'x', 'status')
        api.apply(obj | {'status': status}, 'x')
        api.apply(
            obj | {'metadata': {'name': 'a', 'labels': {'a': 'b'}, 'annotations': {'a': 'b'}}, 'status': status},
            'y',
            'status',
        )
        api.apply(bare | {'status': {k: v * 2 for k, v in status.items()}}, 'z', 'status')
        api.apply(bare, 'y', 'status')
    api.apply(pod(ephemeralContainers=[{'name': 'e', 'image': 'a'}]), 'debug', 'ephemeralcontainers')
    api.apply(
        pod(containers=[CONTAINER | {'resizePolicy': [{'resourceName': 'cpu', 'restartPolicy': 'NotRequired'}]}]),
        'sizer',
        'resize',
    )


def replicas_change_hands_through_scale(api: Session) -> None:
    api.define(things())
    for obj in (deployment(replicas=1), thing(spec={'replicas': 1})):
        api.note = obj['kind']
        api.apply(obj, 'x')
        for force in (False, True) if obj['kind'] == 'Deployment' else (False,):  # else upstream answers 500
            api.patch(
                obj,
                named('autoscaling/v1', 'Scale', spec={'replicas': 2}),
                'apply',
                'scale',
                fieldManager='y',
                force=force,
            )
        api.get(obj)
        for replicas in (3, 0, 4):
            api.patch(obj, {'spec': {'replicas': replicas}}, sub='scale', fieldManager=f'to-{replicas}')
            api.get(obj)
            api.apply(obj, 'x', dryRun='All')


def an_unchanged_apply_writes_nothing(api: Session) -> None:
    obj = deployment({'hostNetwork': False, 'containers': [CONTAINER | {'resources': {'limits': {'cpu': 0.5}}}]})
    version = api.apply(obj).body['metadata']['resourceVersion']
    api.apply(obj)
    api.patch(obj, {'metadata': {'resourceVersion': version}})
