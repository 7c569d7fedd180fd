"""The time of `kctl store move` for a running cluster, to etcd and back."""

import asyncio
import sys
from pathlib import Path

from bench.common import Settings, etcds
from bench.figures import Figures, emit
from kclient.api import Client
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS
from tests.lab import localcluster, progress

OBJECTS = 5_000
OBJECT_KB = 2


def run(settings: Settings) -> None:
    found = etcds(settings.programs)
    if not found:
        print('bench move: skipped: there is no etcd here', file=sys.stderr)
        return
    objects = 10 if settings.smoke else OBJECTS
    figures = Figures()
    progress.plan(1, 15)
    settings.plan(1, 12)
    progress.step('filling a cluster')
    with found[0].start() as etcd, localcluster.cluster('--nodes=0') as data:
        asyncio.run(_fill(data, objects))
        members = ','.join(f'{host}:{port}' for host, port in etcd.endpoints)
        for n in settings.runs_of('to etcd and back'):
            figures.add(to_etcd_s=_move(data, f'etcd://{members}/run-{n}'), back_s=_move(data, 'builtin'))
    emit('move', f'{objects} objects of {OBJECT_KB} KB', figures)


async def _fill(data: Path, objects: int) -> None:
    env = Env.real()
    obj = {'metadata': {'generateName': 'c-', 'namespace': 'default'}, 'data': {'k': 'v' * 1000 * OBJECT_KB}}
    async with Client(load(data / 'kubeconfig', env), env, user_agent='bench') as client:
        await asyncio.gather(*(client.create(CONFIGMAPS, obj) for _ in range(objects)))


def _move(data: Path, to: str) -> float:
    return localcluster.kctl('store', 'move', f'--data-dir={data}', f'--to={to}')
