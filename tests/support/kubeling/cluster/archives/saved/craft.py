"""Files that `kctl cluster save` has not written: the stored example with changes."""

import io
import json
import os
import stat
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from knode.localvolumes import archive
from kubeling.cluster.archives.saved import file, objects, parts

EXAMPLE = Path(__file__).with_name('format-1.kubeling')
"""Kubernetes 1.35 with two nodes. The Deployment `web` runs on node-2, with a claim, a LoadBalancer and an Ingress.
There are a custom resource, two Secrets and an image of two layers."""


@cache
def _example() -> tuple[str, dict[str, bytes], dict[str, bytes]]:
    with file.opened(EXAMPLE) as saved:
        contents = {}
        for name, part in saved.index.parts():
            with saved.reading(part) as content:
                contents[name] = content.read()
        stored = objects.read(io.BytesIO(contents.pop('the objects')), saved.index.objects.room)
        return saved.index.model_dump_json(), {key: objects.encode(obj) for key, obj in stored}, contents


@dataclass
class Craft:
    """The content of a file. `small` leaves out the default roles and add-ons, which take most of the time."""

    small: bool = True
    index: dict[str, Any] = field(init=False)
    objects: dict[str, Any] = field(init=False)
    trees: dict[str, bytes] = field(init=False)

    def __post_init__(self) -> None:
        index, stored, trees = _example()
        bulk = ('/registry/rbac', '/registry/flowcontrol', '/registry/apiextensions') if self.small else ()
        self.index, self.trees = json.loads(index), dict(trees)
        self.objects = {key: json.loads(value) for key, value in stored.items() if not key.startswith(bulk)}

    def one(self, plural: str, name: str = '') -> dict[str, Any]:
        return next(obj for key, obj in self.objects.items() if key.startswith(f'/registry/{plural}/{name}'))

    def add(self, plural: str, kind: str, key: str, **fields: Any) -> dict[str, Any]:
        namespace, _, name = key.rpartition('/')
        metadata = {'name': name, 'uid': f'uid-{len(self.objects)}', **({'namespace': namespace} if namespace else {})}
        obj = self.objects[f'/registry/{plural}/{key}'] = {'kind': kind, 'apiVersion': 'v1', 'metadata': metadata}
        obj |= fields
        return obj

    def write(self, path: Path, rooms: Mapping[str, int] = {}, change=lambda index: None) -> Path:
        """rooms: what parts announce, by the first word of their names. change: edits the finished index."""
        index = self.index
        stored = [(key, json.dumps(obj).encode()) for key, obj in self.objects.items()]
        with path.open('w+b', buffering=0) as stream:
            fd = stream.fileno()
            file.begin(fd)
            index['objects'] = list(parts.write(fd, lambda out: objects.write(stored, out)))
            index['objects'][3] = rooms.get('objects', index['objects'][3])
            for name, content in self.trees.items():
                kind, _, key = name.removeprefix('the ').partition(' ')
                part = [*parts.write(fd, lambda out, content=content: out.write(content))[:3], rooms.get(kind, 1 << 20)]
                if kind == 'volume':
                    index['volumes'][key]['part'] = part
                elif kind == 'roots':
                    index['roots'][int(key)]['part'] = part
                else:
                    (index['layers'] if key else index)[key or 'registry'] = part
            index = json.loads(json.dumps(index))
            change(index)
            own = parts.write(fd, lambda out: out.write(json.dumps(index).encode()))
            os.write(fd, file.TRAILER.pack(*own, file.END))
        return path


def entry(path: str, mode: int = stat.S_IFDIR | 0o755, *extents: tuple[int, bytes], xattrs={}, **more: Any) -> bytes:  # noqa: B006
    """One entry of a tree's archive."""
    head = {'path': path, 'attributes': [mode, 0, 0, 0, 0, xattrs], **more}
    content = b''.join(archive.EXTENT.pack(at, len(data)) + data for at, data in (*extents, (0, b'')))
    text = json.dumps(head).encode()
    return archive.LENGTH.pack(len(text)) + text + content * ('size' in more)
