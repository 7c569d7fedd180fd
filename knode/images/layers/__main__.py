"""Serves `operations` to an agent of an earlier Kubeling version, which starts this file until it is restarted."""

import json
import os
import sys

sys.path.insert(0, os.path.abspath(f'{__file__}/../../../..'))

from knode.images.layers import operations
from knode.node.linux import callee, userns

if __name__ == '__main__':
    request = json.load(sys.stdin.buffer)
    sys.path += request.pop('import_path')
    request['ids'] = userns.UserIdMode(request['ids'])
    callee.become_root(request['ids'], sys.stdout.fileno())
    match request.pop('operation'):
        case 'unpack':
            result = operations.unpack(operations.Unpacking(**request))
        case 'check':
            result = {'checksum': operations.check(request['directory'])}
        case 'delete':
            result = {'bytes': operations.delete(request['paths'])}
        case _:
            operations.probe(request['draft'])
            result = {}
    print(json.dumps(result), flush=True)
