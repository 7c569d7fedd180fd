"""Applies the overriders of an OverridePolicy. Pure.

Source: Karmada, pkg/apis/policy/v1alpha1/override_types.go.
"""

import re
from copy import deepcopy
from typing import Any

from kcontrol.federation.model import pod_spec_of
from kcore.meta.objects import Obj, get_path
from kcore.meta.patch import PatchFailed, json_patch

_IMAGE = re.compile(r'(?:(?P<Registry>localhost|[^/]*[.:][^/]*)/)?(?P<Repository>[^:@]*):?(?P<Tag>.*)', re.DOTALL)
_IDENTITY = ('apiVersion', 'kind', 'metadata.name', 'metadata.namespace')


def override(obj: Obj, overriders: Obj) -> Obj:
    """A copy of the object with the overriders applied. Raises PatchError."""
    obj = deepcopy(obj)
    spec = pod_spec_of(obj)
    containers = [*spec.get('initContainers', ()), *spec.get('containers', ())]
    for rule in overriders.get('imageOverrider', ()):
        places = [_place(obj, rule['predicate']['path'])] if 'predicate' in rule else [(c, 'image') for c in containers]
        for holder, key in places:
            holder[key] = _image(holder.get(key, ''), rule)
    for field in ('command', 'args'):
        for rule in overriders.get(f'{field}Overrider', ()):
            for container in (c for c in containers if c.get('name') == rule['containerName']):
                words = container.get(field, [])
                given = rule.get('value', [])
                container[field] = words + given if rule['operator'] == 'add' else [w for w in words if w not in given]
    for field in ('labels', 'annotations'):
        for rule in overriders.get(f'{field}Overrider', ()):
            obj['metadata'][field] = _entries(obj['metadata'].get(field, {}), rule)
    changed = json_patch(obj, [{'op': rule['operator'], **rule} for rule in overriders.get('plaintext', ())])
    if any(get_path(changed, path) != get_path(obj, path) for path in _IDENTITY):
        raise PatchFailed('kind, name and namespace cannot be overridden')
    if not all(isinstance(changed['metadata'].get(field, {}), dict) for field in ('labels', 'annotations')):
        raise PatchFailed('labels and annotations have to be maps')
    return changed


def _place(obj: Any, path: str) -> tuple[Obj, str]:
    *steps, key = (step.replace('~1', '/').replace('~0', '~') for step in path.removeprefix('/').split('/'))
    try:
        for step in steps:
            obj = obj[int(step) if isinstance(obj, list) else step]
        found = obj[key]
    except LookupError, ValueError, TypeError:
        found = None
    if not isinstance(found, str):
        raise PatchFailed(f'there is no image at {path}')
    return obj, key


def _image(image: str, rule: Obj) -> str:
    found = _IMAGE.fullmatch(image)
    assert found is not None
    parts = found.groupdict('')
    part = rule['component']
    value = rule.get('value', '')
    parts[part] = {'add': parts[part] + value, 'replace': value, 'remove': ''}[rule['operator']]
    tag = parts['Tag']
    if tag[:1] in {'', '@'}:
        joint = ''
    elif tag.startswith('sha256:'):
        joint = '@'
    else:
        joint = ':'
    return f'{parts["Registry"]}/{parts["Repository"]}{joint}{tag}'.removeprefix('/')


def _entries(entries: Obj, rule: Obj) -> Obj:
    given: Obj = rule['value']
    if rule['operator'] == 'remove':
        return {key: value for key, value in entries.items() if key not in given}
    return entries | {key: value for key, value in given.items() if rule['operator'] == 'add' or key in entries}
