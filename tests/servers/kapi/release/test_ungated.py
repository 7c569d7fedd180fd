"""Answers that 1.37 changed without a gate, and that the tables in `kinds/upstream/changes/` cannot state."""

from typing import Any

import pytest

PODS = '/api/v1/namespaces/default/pods'
CLASSES = '/apis/storage.k8s.io/v1/storageclasses'
TABLE = {'Accept': 'application/json;as=Table;v=v1;g=meta.k8s.io'}


@pytest.mark.parametrize(('release', 'code'), [('1.36', 201), ('1.37', 422)])
async def test_a_binding_needs_a_valid_node_name_from_1_37(serve: Any, release: str, code: int) -> None:
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        await api.post(PODS, {'metadata': {'name': 'p'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}})
        bound = await api.post(f'{PODS}/p/binding', {'metadata': {'name': 'p'}, 'target': {'name': 'Node'}})
        assert bound.status == code, bound.text


@pytest.mark.parametrize(
    ('release', 'listed', 'single'),
    [('1.36', ['a (default)', 'b (default)', 'c'], ['a (default)']), ('1.37', ['a (default)', 'b', 'c'], ['a'])],
)
async def test_a_list_marks_only_the_effective_default_storage_class_from_1_37(
    serve: Any, release: str, listed: list[str], single: list[str]
) -> None:
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        for name, mark in (('b', 'true'), ('a', 'true'), ('c', 'false')):
            annotations = {'storageclass.kubernetes.io/is-default-class': mark}
            metadata = {'name': name, 'annotations': annotations, 'labels': {'mine': ''}}
            await api.post(CLASSES, {'metadata': metadata, 'provisioner': 'a.io/b'})
        for path, names in ((f'{CLASSES}?labelSelector=mine', listed), (f'{CLASSES}/a', single)):
            table = await api.get(path, headers=TABLE)
            assert [row['cells'][0] for row in table.json['rows']] == names


@pytest.mark.parametrize(
    ('release', 'malformed', 'strict'),
    [('1.36', 'pods "p" not found', 'decoding YAML'), ('1.37', 'invalid JSON patch', 'decoding patch')],
)
async def test_a_patch_is_parsed_before_its_object_is_read_from_1_37(
    serve: Any, release: str, malformed: str, strict: str
) -> None:
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        patched = await api.patch(f'{PODS}/p', b'{')
        assert patched.json['message'] == malformed
        repeated = b'apiVersion: v1\nkind: Pod\nkind: Pod\n'
        applied = await api.patch(f'{PODS}/p?fieldManager=m&fieldValidation=Strict', repeated, 'apply-patch')
        assert strict in applied.json['message']


@pytest.mark.parametrize(('release', 'field'), [('1.36', 'spec.resourceAttributes'), ('1.37', 'spec')])
async def test_a_review_without_a_question_is_refused_at_its_spec_from_1_37(
    serve: Any, release: str, field: str
) -> None:
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        refused = await api.post('/apis/authorization.k8s.io/v1/selfsubjectaccessreviews', {'spec': {}})
        assert [cause['field'] for cause in refused.json['details']['causes']] == [field]
