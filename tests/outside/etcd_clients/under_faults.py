"""The programs that `kctl chaos etcd` runs: `python -m tests.outside.etcd_clients.under_faults CLIENT FOLDER SECONDS`.

The libraries count by compare-and-swap, and go to the next member after an error. Patroni needs no such help.
"""

import asyncio
import itertools
import os
import sys
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from importlib import import_module
from pathlib import Path

from tests.outside.etcd_clients import patroni

TIMEOUT_S = 2
RETRY_S = 0.1

Increment = Callable[[int], tuple[int, bool]]
"""Reads the counter at a port, and tries to raise it. Returns the value that it has read, and whether it succeeded."""


def _aetcd(runner: asyncio.Runner, port: int) -> tuple[int, bool]:
    async def increment() -> tuple[int, bool]:
        async with asyncio.timeout(TIMEOUT_S), import_module('aetcd').Client('127.0.0.1', port) as client:
            found = await client.get(b'/count')
            value = int(found.value) if found else 0
            steps = client.transactions
            swap = [steps.put(b'/count', b'%d' % (value + 1))]
            succeeded, _ = await client.transaction([steps.version(b'/count') == value], swap, [])
            return value, succeeded

    return runner.run(increment())


def _etcd3gw(port: int) -> tuple[int, bool]:
    client = import_module('etcd3gw').client('127.0.0.1', port, timeout=TIMEOUT_S)
    found = client.get('/count')
    value = int(found[0]) if found else 0
    return value, client.replace('/count', str(value), str(value + 1)) if value else client.create('/count', '1')


def count(increment: Increment, errors: tuple[type[Exception], ...], ports: list[int], seconds: float) -> None:
    """Count for some time. The counter must have each acknowledged increment, and at most the uncertain ones more."""
    members = itertools.cycle(ports)
    port = next(members)
    outcomes = Counter[str]()
    ends_at = time.monotonic() + seconds
    while time.monotonic() < ends_at or not outcomes['acknowledged']:
        try:
            value, succeeded = increment(port)
        except errors:
            outcomes['uncertain'] += 1
            port = next(members)
            time.sleep(RETRY_S)
            continue
        assert 0 <= value - outcomes['acknowledged'] <= outcomes['uncertain'], (value, outcomes)
        outcomes['acknowledged'] += succeeded
    print(dict(outcomes), flush=True)


def main(client: str, folder: str, seconds: str) -> None:
    sys.path.insert(0, f'{folder}/lib')
    ports = [int(host.rpartition(':')[2]) for host in os.environ['ETCD_HOSTS'].split(',')]
    if client == 'patroni':
        home = Path(folder, 'patroni-under-faults')
        home.mkdir()
        patroni.check_under_faults(home, ports, float(seconds))
    elif client == 'aetcd':
        with asyncio.Runner() as runner:
            count(partial(_aetcd, runner), (import_module('aetcd').ClientError, TimeoutError), ports, float(seconds))
    else:
        errors = (import_module('etcd3gw.exceptions').Etcd3Exception, OSError)
        count(_etcd3gw, errors, ports, float(seconds))


if __name__ == '__main__':
    main(*sys.argv[1:])
