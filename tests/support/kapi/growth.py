"""Objects in which one list or map of the schema has many items."""

import copy
from functools import partial

from kapi.schemas import schema_for
from tests.support.kapi.crd.fixtures import definition
from tests.support.kapi.kinds.valid import STORED, VALID
from tests.support.kapi.objects import full_of

FILLINGS = ('distinct', 'repeated', 'empty')


def collections_of(node, seen, path=(), owner=''):
    """The path and the schema of each list and map below `node`. A field of a definition in `seen` is left out."""
    if node.type in {'array', 'map'}:
        if owner not in seen:
            seen.add(owner)
            yield path, node
        if node.items is not None:
            yield from collections_of(node.items, seen, (*path, 0 if node.type == 'array' else 'a'), f'{owner}[]')
    elif node.type == 'object' and node.name not in seen:
        seen.add(node.name)
        for key, child in node.fields.items():
            yield from collections_of(child, seen, (*path, key), f'{node.name}.{key}')


def _numbered(node, number):
    """A value with the fields that `node` requires. It differs from that of each other number."""
    match node.type:
        case 'object':
            keys = {*node.required, *node.fields.keys() & {'name', 'key', 'type', 'ip', 'image'}}
            value = {key: _numbered(node.fields[key], number) for key in sorted(keys)}
            return value | {'ip': f'10.{number >> 16}.{number >> 8 & 255}.{number & 255}'} if 'ip' in keys else value
        case 'array':
            return [_numbered(node.items, number)]
        case 'string':
            return f'n{number}'
        case 'int32' | 'int64' | 'int-or-string':
            return number + 1
    return full_of(node)


def filled(node, count, filling):
    """A list or map with `count` items, as one of FILLINGS says."""
    if filling == 'empty':
        items = [None] * count
    else:
        items = [_numbered(node.items, n if filling == 'distinct' else 0) for n in range(count)]
    return items if node.type == 'array' else {f'k{n}': item for n, item in enumerate(items)}


def with_value(obj, root, path, value):
    """A copy of `obj` with the value at this path. What is missing on the way gets its required fields."""
    obj = holder = copy.deepcopy(obj)
    node = root
    for step in path[:-1]:
        node = node.items if node.type in {'array', 'map'} else node.fields[step]
        if step == 0:
            holder[:] = holder or [_numbered(node, 0)]
        elif holder.get(step) is None:
            holder[step] = _numbered(node, 0)
        holder = holder[step]
    if path[-1] == 0:
        holder[:1] = [value]
    else:
        holder[path[-1]] = value
    return obj


def grown(plural, seen):
    """Yield a name and a function from a count to an object, for each list and map of a kind and each filling."""
    r = STORED[plural].resource
    root = schema_for(r).root
    valid = {
        'apiVersion': r.api_version,
        'kind': r.kind,
        **(definition() if plural == 'customresourcedefinitions' else VALID[plural]),
    }
    valid['metadata'] = {'name': 'a', **valid.get('metadata', {})}

    def make(path, node, filling, count):
        return with_value(valid, root, path, filled(node, count, filling))

    for path, node in collections_of(root, seen):
        for filling in FILLINGS if path[0] != 'status' else ():
            yield f'{".".join(map(str, path))} {filling}', partial(make, path, node, filling)
