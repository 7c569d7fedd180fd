"""Takes an object through upstream's generic test of a resource. Source: test/e2e/framework/conformance."""

import copy
from collections.abc import Mapping
from typing import Any

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kcore.meta.patch import merge_patch

LABEL = 'example.com.suite'
STRICT = 'fieldValidation=Strict'


def _has(found: Any, wanted: Any) -> bool:
    if isinstance(wanted, dict):
        return isinstance(found, dict) and all(_has(found.get(key), value) for key, value in wanted.items())
    if isinstance(wanted, list):
        return isinstance(found, list) and len(found) == len(wanted) and all(map(_has, found, wanted, strict=False))
    return found == wanted


async def crud(
    api: Any,
    r: Resource,
    initial: Obj,
    update: Obj,
    *,
    patches: Mapping[str, Any] | None = None,
    status: Obj | None = None,
    status_patches: Mapping[str, Any] | None = None,
) -> None:
    """Check each verb's answer, and its event in the watches of the namespace and of the whole cluster.

    update, status:  merge patches that describe the two updates.
    patches:         patches by their kind that have the effect of `update`; by default `update` as a strategic one.
    """
    path = r.path('default')
    selector = f'labelSelector={LABEL}%3Dcrud'
    identity = {'apiVersion': r.api_version, 'kind': r.kind, 'metadata': {'name': 'subject'}}
    initial = merge_patch(merge_patch(initial, identity), {'metadata': {'labels': {LABEL: 'crud'}}})
    updated = merge_patch(initial, update)
    one = f'{path}/subject'
    version = 0
    assert r.plural in [entry['name'] for entry in (await api.get(f'/apis/{r.api_version}')).json['resources']]
    async with (
        api.watch(f'{path}?watch=true&{selector}') as near,
        api.watch(f'{r.path()}?watch=true&{selector}') as far,
    ):

        async def wrote(answer: Any, event: str, wanted: Obj) -> Obj:
            nonlocal version
            assert answer.status in {200, 201}, answer.text
            assert _has(answer.json, wanted), answer.json
            seen = [await near(), await far()]
            assert [(e['type'], _has(e['object'], wanted)) for e in seen] == [(event, True)] * 2
            before = version
            version = int(seen[0]['object']['metadata']['resourceVersion'])
            assert version > before
            return copy.deepcopy(answer.json)

        async def again() -> Obj:
            await wrote(await api.delete(one), 'DELETED', {})
            assert (await api.get(one)).status == 404
            return await wrote(await api.post(path, initial), 'ADDED', initial)

        async def patch(where: str, kind: str, body: Any, wanted: Obj) -> None:
            options = '&fieldManager=clerk&force=true' * (kind == 'apply-patch')
            body = body if kind == 'json-patch' else merge_patch(body, identity)
            await wrote(await api.patch(f'{where}?{STRICT}{options}', body, kind), 'MODIFIED', wanted)

        stored = await wrote(await api.post(f'{path}?{STRICT}', initial), 'ADDED', initial)
        assert (await api.get(one)).json == stored
        stored = await wrote(await api.put(one, merge_patch(stored, update)), 'MODIFIED', updated)
        if status is not None:
            stored = await wrote(
                await api.put(f'{one}/status', merge_patch(stored, status)), 'MODIFIED', updated | status
            )
            assert (await api.get(f'{one}/status')).json == stored
        for kind, body in (patches or {'strategic-merge-patch': update}).items():
            await again()
            await patch(one, kind, body, updated)
        for kind, body in (status_patches or {}).items():
            await wrote(await api.put(one, merge_patch(await again(), update)), 'MODIFIED', updated)
            await patch(f'{one}/status', kind, body, updated | (status or {}))
        for listing in (path, r.path()):
            assert _has((await api.get(f'{listing}?{selector}')).json['items'], [{'metadata': updated['metadata']}])
        await wrote(await api.delete(f'{path}?{selector}'), 'DELETED', {})
        assert (await api.get(one)).status == 404
