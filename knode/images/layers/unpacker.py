"""Calls the unpacker process (`__main__`)."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import orjson

from kcore.env import Env
from knode.images.children import run
from knode.node.errors import ImageError
from knode.node.linux.userns import Ids

PROGRAM = str(Path(__file__).with_name('__main__.py'))


async def call(env: Env, ids: Ids, operation: str, **arguments: Any) -> dict[str, Any]:
    """Run an operation of the unpacker. Raises ImageError for a bad layer, and OSError for a failed system call."""
    request = {'operation': operation, 'ids': ids, 'import_path': list(map(str, sys.path)), **arguments}
    done = await run(env, [sys.executable, '-I', '-S', PROGRAM], stdin=orjson.dumps(request))
    if done.code:
        raise ImageError(f'the unpacker failed with {done.failure}')
    result: dict[str, Any] = orjson.loads(done.stdout)
    if 'refused' in result:
        raise ImageError(result['refused'])
    if 'errno' in result:
        raise OSError(result['errno'], result['message'])
    return result


async def remove_trees(env: Env, ids: Ids, paths: Sequence[Path]) -> int:
    """Remove directories whatever the owners and modes of the image files in them. Returns the bytes freed."""
    existing = [str(path) for path in paths if path.exists()]
    return int((await call(env, ids, 'delete', paths=existing))['bytes']) if existing else 0
