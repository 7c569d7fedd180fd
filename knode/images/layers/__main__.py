"""The unpacker: unpacks, checks or removes layers. Reads a JSON request from standard input and prints a JSON result.

It is a separate process because it changes its user ids, mount namespace, root directory and memory limit.
"""

from __future__ import annotations

import ctypes
import json
import os
import resource
import signal
import sys
from dataclasses import asdict
from typing import Any

sys.path.insert(0, os.path.abspath(f'{__file__}/../../../..'))

from knode.images.layers import overlay
from knode.images.layers.apply import Applier
from knode.images.layers.checksum import checksum
from knode.images.layers.errors import LayerError
from knode.images.layers.stream import LayerStream
from knode.images.layers.tar import TarReader
from knode.images.layers.tree import remove
from knode.node.linux import userns

MEMORY_BYTES_MAX = 512 << 20
"""Limit of the address space. Python itself takes about 50 MiB."""
PATH_CHARS_SHOWN = 200
PR_SET_PDEATHSIG = 1


def main() -> int:
    request = json.load(sys.stdin.buffer)
    sys.path += request['import_path']  # for zstd, wherever the agent has it from
    try:
        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
        userns.enter(userns.Ids(request['ids']))
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)  # a change of ids would clear it
        result = OPERATIONS[request['operation']](request)
    except LayerError as e:
        result = {'refused': str(e)}
    except MemoryError:
        result = {'refused': f'the layer needs more than {MEMORY_BYTES_MAX >> 20} MiB of memory to unpack'}
    except RecursionError:
        result = {'refused': f'the layer nests directories about {sys.getrecursionlimit()} deep, which is the limit'}
    except OSError as e:
        path = os.fsencode(e.filename or '').decode(errors='replace')[:PATH_CHARS_SHOWN]
        result = {'errno': e.errno, 'message': f'{path}: {e.strerror}' if path else e.strerror or str(e)}
    print(json.dumps(result), flush=True)
    return 0


def unpack(request: dict[str, Any]) -> dict[str, Any]:
    """Unpack `blob` into `draft`, on top of the layers `below`, which are in the directory `layers`."""
    draft = os.open(request['draft'], os.O_RDONLY | os.O_DIRECTORY)
    with open(request['blob'], 'rb') as packed:
        stream = LayerStream(packed, request['bytes_max'])
        os.chdir(request['layers'])
        overlay.enter(request['draft'], request['below'])
        reader = TarReader(stream)
        applied = Applier(request['ids'] != userns.Ids.SINGLE, request['entries_max']).apply(reader)
        reader.drain()
    if stream.diff_id != request['diff_id']:
        raise LayerError(f'the unpacked layer is {stream.diff_id} instead of {request["diff_id"]}')
    os.fchdir(draft)
    remove(overlay.WORK)
    overlay.sync(draft)
    return asdict(applied) | {'checksum': checksum(overlay.FILES)}


def check(request: dict[str, Any]) -> dict[str, Any]:
    os.chdir(request['directory'])
    return {'checksum': checksum(overlay.FILES)}


def delete(request: dict[str, Any]) -> dict[str, Any]:
    return {'bytes': sum(remove(path) for path in request['paths'])}


def probe(request: dict[str, Any]) -> dict[str, Any]:
    """Mount an overlay in `draft`, and replace a directory of its lower layer, which takes an attribute."""
    os.chdir(request['draft'])
    if not overlay.has_attributes('.'):
        raise LayerError('its file system has no extended attributes')
    os.makedirs(f'below/{overlay.FILES}/replaced')
    overlay.enter('.', ['below'])
    os.rmdir('replaced')
    os.mkdir('replaced')
    return {}


OPERATIONS = {'unpack': unpack, 'check': check, 'delete': delete, 'probe': probe}

if __name__ == '__main__':
    sys.exit(main())
