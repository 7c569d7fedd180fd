"""How often the body of a patch is parsed."""

from typing import Any
from unittest.mock import Mock, call

import orjson
import pytest

from kapi.server.handlers.patch import Patch
from kapi.storage.codec import clone

PODS = '/api/v1/namespaces/default/pods'
POD = {'metadata': {'name': 'p'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}
PATCHES = {
    'json-patch': b'[{"op": "add", "path": "/metadata/finalizers", "value": ["a.io/b"]}]',
    'merge-patch': b'{"metadata": {"finalizers": ["a.io/b"]}}',
    'strategic-merge-patch': b'{"metadata": {"finalizers": ["a.io/b"]}}',
}


async def test_a_patch_is_parsed_once(serve: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    async with serve(kubernetes_version='1.37') as world:
        api = await world.user('admin', 'system:masters')
        await api.post(PODS, POD)
        loads = Mock(wraps=orjson.loads)
        monkeypatch.setattr(orjson, 'loads', loads)
        for media, body in PATCHES.items():
            loads.reset_mock()
            patched = await api.patch(f'{PODS}/p', body, media)
            assert patched.status == 200, patched.text
            assert loads.call_args_list.count(call(body)) == 1, media


async def test_a_repeated_patch_shares_nothing_with_its_first_attempt(
    serve: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    apply = Patch._applied

    def twice(patch: Patch, old: Any) -> Any:
        apply(patch, clone(old))['metadata']['finalizers'].append('a.io/lost')
        return apply(patch, old)

    monkeypatch.setattr(Patch, '_applied', twice)
    async with serve() as world:
        api = await world.user('admin', 'system:masters')
        await api.post(PODS, POD)
        for media, body in PATCHES.items():
            patched = await api.patch(f'{PODS}/p', body, media)
            assert patched.json['metadata']['finalizers'] == ['a.io/b'], media
