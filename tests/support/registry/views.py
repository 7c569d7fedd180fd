"""Applies stacks of layers, and describes the files that they show. It needs a process with a single thread."""

import io
import os
import stat
from functools import partial
from pathlib import Path

from knode.images.layers.apply import Applier
from knode.images.layers.operations import open_root
from knode.images.layers.stream import LayerStream
from knode.images.layers.tar import TarReader
from knode.node.linux.asroot import RootCall


def views(ids, folder, stacks):
    """For each stack, the files after each layer. The text of an error ends the list."""
    return [list(_views(ids, folder / str(number), stack)) for number, stack in enumerate(stacks)]


def _views(ids, folder, stack):
    below = []
    for number, archive in enumerate(stack):
        draft = folder / str(number)
        draft.mkdir(parents=True)
        try:
            yield RootCall(None, partial(_apply, ids, draft, below, archive)).fork()
        except OSError as e:
            yield e.strerror
            return
        below.insert(0, draft.name)


def _apply(ids, draft, below, archive):
    root = open_root(ids, str(draft), str(draft.parent), below)
    Applier(root, 1000).apply(TarReader(LayerStream(io.BytesIO(archive), 1 << 20)))
    root.finish()
    return dict(_described(root, '/'))


def _described(root, directory):
    for name in root.names(directory):
        path = os.path.join(directory, name)
        found = root.status(path)
        content = ''
        if stat.S_ISDIR(found.st_mode):
            yield from _described(root, path)
        elif stat.S_ISLNK(found.st_mode):
            content = os.readlink(root.locate(path))
        else:
            content = Path(root.locate(path)).read_bytes().hex()
        yield path, f'{found.st_mode:o} {found.st_uid}:{found.st_gid} {content}'
