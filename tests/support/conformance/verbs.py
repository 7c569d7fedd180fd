"""Takes an object through every verb, as upstream's tests of API operations do."""

from typing import Any

from kcore.meta.objects import Obj

GONE = 'gracePeriodSeconds=0&propagationPolicy=Background'


def _where(group: str, plural: str, namespace: str | None) -> str:
    base = f'/apis/{group}' if '/' in group else f'/api/{group}'
    return f'{base}/namespaces/{namespace}/{plural}' if namespace else f'{base}/{plural}'


async def life(api: Any, group: str, plural: str, obj: Obj, namespace: str | None = 'default') -> Obj:
    """Create, get, list, watch, patch, update, delete, and delete by label. Returns the updated object."""
    path = _where(group, plural, namespace)
    label = 'labelSelector=life%3Dyes'
    wanted = {**obj, 'metadata': {**obj.get('metadata', {}), 'name': 'life', 'labels': {'life': 'yes'}}}
    made = await api.post(path, wanted)
    assert made.status == 201, made.text
    rv = made.json['metadata']['resourceVersion']
    assert (await api.get(f'{path}/life')).json['metadata']['uid'] == made.json['metadata']['uid']
    for listing in (path, _where(group, plural, None)):
        assert [o['metadata']['name'] for o in (await api.get(f'{listing}?{label}')).json['items']] == ['life']
    async with api.watch(f'{path}?watch=true&{label}&resourceVersion={rv}') as event:
        patched = await api.patch(f'{path}/life', {'metadata': {'annotations': {'patched': 'true'}}})
        assert patched.status == 200, patched.text
        seen = await event()
        assert (seen['type'], seen['object']['metadata']['annotations']['patched']) == ('MODIFIED', 'true')
        seen['object']['metadata']['annotations']['updated'] = 'true'
        seen['object']['metadata'].pop('finalizers', None)  # no controller ends the protection of a volume here
        updated = await api.put(f'{path}/life', seen['object'])
        assert updated.status == 200, updated.text
        assert (await event())['object']['metadata']['annotations']['updated'] == 'true'
        assert (await api.delete(f'{path}/life?{GONE}')).status == 200
        if plural == 'pods':  # a pod is marked before it goes
            assert (await event())['type'] == 'MODIFIED'
        assert (await event())['type'] == 'DELETED'
    assert (await api.get(f'{path}/life')).status == 404
    for name in ('a', 'b'):
        assert (await api.post(path, {**wanted, 'metadata': {**wanted['metadata'], 'name': name}})).status == 201
        assert (await api.patch(f'{path}/{name}', {'metadata': {'finalizers': None}})).status == 200
    assert (await api.delete(f'{path}?{label}&{GONE}')).status == 200
    assert (await api.get(f'{path}?{label}')).json['items'] == []
    return updated.json


async def through_status(api: Any, path: str, status: Obj, *, annotates: bool = True) -> None:
    """Check that get, patch and update through /status leave the spec alone. Some kinds also ignore the metadata."""
    before = (await api.get(f'{path}/status')).json
    patched = await api.patch(f'{path}/status', {'metadata': {'annotations': {'s': 'patched'}}, 'status': status})
    assert patched.status == 200, patched.text
    assert patched.json['metadata'].setdefault('annotations', {}).get('s') == ('patched' if annotates else None)
    patched.json['metadata']['annotations']['s'] = 'updated'
    patched.json['spec'] = {}
    updated = await api.put(f'{path}/status', patched.json)
    assert updated.status == 200, updated.text
    assert updated.json['metadata'].get('annotations', {}).get('s') == ('updated' if annotates else None)
    assert updated.json.get('spec') == before.get('spec')
