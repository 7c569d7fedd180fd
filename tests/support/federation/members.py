"""Member clusters for a hub on virtual time, and waits for what happens in them."""

import contextlib

from kclient.api import Client
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.objects import get_condition
from kubeling.cluster.federation import joining
from kubeling.testing import Cluster

BINDING = 'resourcebinding/web-deployment'


async def join(hub, member, name):
    async with Client(load(member.kubeconfig, Env.real()), Env.real(), user_agent='test') as client:
        await joining.join(hub.client, client, name)


@contextlib.asynccontextmanager
async def members(hub, *names):
    """The member clusters. `plain` has neither controllers nor nodes."""
    async with contextlib.AsyncExitStack() as stack:
        made = []
        for name in names:
            member = Cluster(nodes=0, controllers=[]) if name == 'plain' else Cluster(nodes=1)
            made.append(await stack.enter_async_context(member))
            await join(hub, member, name)
        yield made


async def run(shares):
    for member, count in shares.items():
        await member.eventually(
            'deploy/web', lambda d, n=count: d['spec']['replicas'] == n == d['status'].get('readyReplicas')
        )


def says(kind, text):
    return lambda found: text in (get_condition(found, kind) or {}).get('message', '')


@contextlib.asynccontextmanager
async def outage(hub, member, name):
    with (
        member.faults.add(status=503, user_agent='kubeling-federation'),
        member.faults.add(watch='close', user_agent='kubeling-federation'),
    ):
        await hub.eventually(f'member/{name}', 'Ready=False')
        yield
