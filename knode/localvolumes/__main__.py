"""Serves `operations` to an agent of an earlier Kubeling version, which starts this file until it is restarted."""

import json
import os
import sys

sys.path.insert(0, os.path.abspath(f'{__file__}/../../..'))

from knode.localvolumes import operations
from knode.node.linux import callee, userns

if __name__ == '__main__':
    request = json.load(sys.stdin)
    for call in request['calls']:
        if call[0] == 'export':
            call[2] = None  # release 0.2.1 says here whether it is a snapshot, which would be taken for a fingerprint
    callee.become_root(userns.UserIdMode(request['ids']), sys.stdout.fileno())
    json.dump(operations.perform_all(request['calls']), sys.stdout)
