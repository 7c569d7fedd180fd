"""A request that takes a shortcut of validation gets the same answer as one that does not."""

import re
from itertools import count

import pytest

from kapi.kinds.core.pod import PodStrategy
from kapi.kinds.podspec import annotated, replicas

PODS = '/api/v1/namespaces/default/pods'


@pytest.mark.parametrize('kind', ['merge-patch', 'strategic-merge-patch'])
async def test_a_patch_of_the_metadata_that_shares_the_rest_of_the_pod_gets_the_same_answer(api, monkeypatch, kind):
    pod = {'metadata': {'name': 'p', 'labels': {'a': 'b'}}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}
    assert (await api.post(PODS, pod)).status == 201
    changes = (
        None,
        {},
        {'labels': None},
        {'labels': {'a': 'c', 'd': None}},
        {'labels': {'a': 1}},
        {'labels': {'a b': ''}},
        {'annotations': {annotated.MIRROR_ANNOTATION: ''}},
        {'managedFields': []},
        {'finalizers': []},
        {'unknown': 1},
        {'name': 'q'},
        {'$patch': 'replace', 'name': 'p'},
        {'generation': 7},
    )

    async def answers():
        replies = [await api.patch(f'{PODS}/p?dryRun=All', {'metadata': change}, kind) for change in changes]
        return [(re.sub(r'"time":"[^"]+"', '', reply.text), reply.headers.getall('Warning', ())) for reply in replies]

    shared = await answers()
    monkeypatch.setattr(PodStrategy, 'spares_equal_parts', False)
    assert shared == await answers()


@pytest.mark.parametrize('kind', ['merge-patch', 'strategic-merge-patch'])
async def test_an_annotation_that_a_patch_of_the_labels_drops_also_loses_its_manager(api, world, kind):
    async def with_obsolete_annotation(current):
        return current.value.replace(b'example.com/note', b'pod.beta.kubernetes.io/init-containers')

    metadata = {'name': 'p', 'annotations': {'example.com/note': '[]', 'kept': ''}}
    await api.post(PODS, {'metadata': metadata, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}})
    await world.server.cache.update('/registry/pods/default/p', with_obsolete_annotation)
    assert (await api.get(f'{PODS}/p')).text.count('init-containers') == 2
    patched = await api.patch(f'{PODS}/p', {'metadata': {'labels': {'a': 'b'}}}, kind)
    assert patched.json['metadata']['annotations'] == {'kept': ''}
    assert 'init-containers' not in patched.text


def variants(value):
    """Copies of a value in which one text or number is another, valid or not."""
    if isinstance(value, dict):
        yield from (value | {key: other} for key in value for other in variants(value[key]))
    elif isinstance(value, list):
        yield from ([*value[:i], other, *value[i + 1 :]] for i in range(len(value)) for other in variants(value[i]))
    else:
        yield from (-1, 81) if isinstance(value, int) else ('b', 'B b')


async def test_replicas_get_the_answers_of_pods_that_are_not_remembered(api, world, monkeypatch):
    token = 'kube-api-access-bcdfg'
    note = 'scheduler.alpha.kubernetes.io/critical-pod'
    container = {
        'name': 'a',
        'image': 'a',
        'ports': [{'containerPort': 80}],
        'env': [{'name': 'a'}, {'name': 'b'}],
        'volumeMounts': [{'name': token, 'mountPath': '/a'}],
    }
    spec = {'containers': [container], 'volumes': [{'name': 'a'}, {'name': token}]}
    plain = {'metadata': {'generateName': 'a', 'labels': {'a': 'a'}}, 'spec': spec}
    twice = {'volumes': [{'name': token}] * 2}
    pods = [plain, *variants(plain), plain | {'spec': spec | twice}, plain | {'spec': spec | {'hostIPC': True}}]
    pods += [
        plain | {'metadata': {'generateName': 'a', 'annotations': {key: 'a'}}}
        for key in (note, annotated.MIRROR_ANNOTATION)
    ]

    async def answer(pod, manager):
        world.server.env.rng.seed(1)
        reply = await api.post(f'{PODS}?dryRun=All&fieldManager={manager}', pod)
        return re.sub(r'"(uid|time|creationTimestamp)":"[^"]+"', '', reply.text), reply.headers.getall('Warning', ())

    remembered = [[await answer(pod, manager) for manager in 'ab'] for pod in pods]
    monkeypatch.setattr(replicas, '_text', lambda _, new=count(): str(next(new)))  # noqa: B008
    monkeypatch.setattr(world.server.registry.ownership._replicas, 'get', lambda _: None)
    assert remembered == [[await answer(pod, manager) for manager in 'ab'] for pod in pods]
