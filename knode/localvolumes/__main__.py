"""Runs functions of `operations` as root of the containers' user namespace, which can reach the files of all of them.

Reads one JSON request from standard input. Prints a list with one result for each call; a failure is `{"error": text}`.
"""

from __future__ import annotations

import ctypes
import json
import os
import signal
import sys
from typing import Any

sys.path.insert(0, os.path.abspath(f'{__file__}/../../..'))

from knode.localvolumes import operations
from knode.node.linux import userns

PR_SET_PDEATHSIG = 1
PATH_CHARS_SHOWN = 300


def call(name: str, *arguments: Any) -> Any:
    try:
        return getattr(operations, name)(*arguments)
    except OSError as e:
        path = os.fsencode(e.filename or str(arguments[0])).decode(errors='replace')[:PATH_CHARS_SHOWN]
        return {'error': f'{path}: {e.strerror}'}


if __name__ == '__main__':
    request = json.load(sys.stdin)
    userns.enter(userns.Ids(request['ids']))
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    json.dump([call(*one) for one in request['calls']], sys.stdout)
