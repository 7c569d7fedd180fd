import asyncio
import contextlib
import itertools
import json
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import psutil
import pytest

from kcore.env import Env
from knode.network.netns.networks import PodNetworks
from knode.network.netns.spaces import keepers, this_machine
from knode.node.linux import userns
from tests.lab.waiting import until

IDS = userns.best_user_id_mode()
INMATE = Path(__file__).parent / 'inmate.py'
_numbers = itertools.count()


class Pod:
    """A test pod: an address, and a process that runs commands in its network namespace."""

    def __init__(self, uid: str, address: str, process: asyncio.subprocess.Process) -> None:
        self.uid = uid
        self.address = address
        self.process = process

    async def do(self, *order: Any) -> Any:
        """Run a command in the pod. A failure raises OSError with the errno that the process got."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdin.write(json.dumps(order).encode() + b'\n')
        answer = json.loads(await self.process.stdout.readline())
        if 'error' in answer:
            raise OSError(answer['error'], str(answer['error']))
        return answer['ok']

    async def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self.process.kill()
        await self.process.wait()


def holders(name: str) -> list[int]:
    """The pids of the holder processes of this cluster name."""
    processes = psutil.process_iter(['cmdline', 'status'])
    lines = {p.pid: p.info['cmdline'] or [] for p in processes if p.info['status'] != psutil.STATUS_ZOMBIE}
    return [pid for pid, line in lines.items() if f'network={name}' in line and 'netns/__main__.py' in ' '.join(line)]


Make = Callable[[PodNetworks, str], Awaitable[Pod]]


@pytest.fixture
async def name() -> AsyncIterator[str]:
    """A unique cluster name. After the test, no process of that cluster may be left."""
    found = f'test-{os.getpid()}-{next(_numbers)}'
    yield found
    await until(lambda: not keepers(found, this_machine()) and not holders(found))


@pytest.fixture
async def networks(name: str) -> AsyncIterator[PodNetworks]:
    made = PodNetworks(Env.real(), name, IDS)
    await made.prepare()
    yield made
    made.close()


@pytest.fixture
async def pod(name: str) -> AsyncIterator[Make]:
    made: list[Pod] = []

    async def make(networks: PodNetworks, address: str) -> Pod:
        uid = f'uid-{address}'
        namespace = await networks.add(uid, address)
        arguments, descriptors = networks.keeping()
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            '-I',
            '-S',
            str(INMATE),
            *arguments,
            f'pod={namespace}',
            pass_fds=[*descriptors, namespace],
            stdin=-1,
            stdout=-1,
        )
        os.close(namespace)
        made.append(Pod(uid, address, process))
        return made[-1]

    yield make
    for each in made:
        await each.kill()
