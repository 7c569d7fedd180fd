"""Subresources: the example of docs/develop/adding-a.md, and the built-in ones that write a part of a pod."""

import re
from types import ModuleType
from typing import Any

import pytest

from kapi.server import routes
from tests.support.paths import ROOT

PAGE = ROOT / 'docs/develop/adding-a.md'
DEPLOYMENTS = '/apis/apps/v1/namespaces/default/deployments'
PODS = '/api/v1/namespaces/default/pods'


async def test_the_documented_subresources_work(api: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    section = PAGE.read_text().partition('# Adding a subresource')[2]
    entries, *_ = re.findall(r'```python\n(.*?)```', section, re.DOTALL)
    rollout = ModuleType('rollout')
    exec((ROOT / 'examples/extending/rollout.py').read_text(), vars(rollout))
    monkeypatch.setattr(
        routes, 'SUBRESOURCES', routes.SUBRESOURCES | eval(entries, vars(routes) | {'rollout': rollout})
    )
    template = {'metadata': {'labels': {'a': 'b'}}, 'spec': {'containers': [{'name': 'c', 'image': 'web:1'}]}}
    await api.post(
        DEPLOYMENTS,
        {'metadata': {'name': 'd'}, 'spec': {'selector': {'matchLabels': {'a': 'b'}}, 'template': template}},
    )

    paused = (await api.patch(f'{DEPLOYMENTS}/d/pause', {'spec': {'paused': True, 'replicas': 9}})).json
    assert (paused['spec']['paused'], paused['spec']['replicas'], paused['metadata']['generation']) == (True, 1, 2)
    assert (await api.patch(f'{DEPLOYMENTS}/d/pause', {'spec': {'paused': False}})).status == 422
    assert (await api.get(f'{DEPLOYMENTS}/d/images')).text == 'web:1'
    assert (await api.patch(f'{DEPLOYMENTS}/d/images', {})).status == 405
    discovered = {r['name']: r['verbs'] for r in (await api.get('/apis/apps/v1')).json['resources']}
    assert discovered['deployments/pause'] == ['get', 'patch', 'update']


@pytest.mark.parametrize('patch', ['strategic-merge-patch', 'apply-patch'])
async def test_a_resize_changes_resources_and_nothing_else(api: Any, patch: str) -> None:
    def pod(cpu: str) -> dict[str, Any]:
        container = {'name': 'c', 'image': f'i:{cpu}', 'resources': {'requests': {'cpu': cpu}}}
        return {
            'apiVersion': 'v1',
            'kind': 'Pod',
            'metadata': {'name': 'p', 'labels': {'cpu': cpu}},
            'spec': {'containers': [container]},
        }

    await api.post('/api/v1/namespaces/default/serviceaccounts', {'metadata': {'name': 'default'}})
    await api.post(PODS, pod('1'))
    query = '?fieldManager=m&force=true' if patch == 'apply-patch' else ''
    resized = (await api.patch(f'{PODS}/p/resize{query}', pod('2'), patch)).json
    [container] = resized['spec']['containers']
    assert (container['resources']['requests'], container['image'], resized['metadata']['labels']) == (
        {'cpu': '2'},
        'i:1',
        {'cpu': '1'},
    )
    assert 'resize' in {entry.get('subresource') for entry in resized['metadata']['managedFields']}
