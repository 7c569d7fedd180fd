"""A namespace on a cluster of real processes, for the conformance tests that need running pods."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path
from typing import Any

from kclient.api import Client
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import NAMESPACES, PODS
from kcore.meta.objects import Obj
from tests.lab.waiting import until
from tests.support.clusters import LocalCluster

WITHIN_S = 90.0
PATIENTLY = {'within_s': WITHIN_S, 'every_s': 0.2}
"""Slower polling options for `until`, because many scenarios ask one API server at once."""
WITH_IMAGES = os.environ.get('CONFORMANCE_RUNTIME') == 'oci'
"""Whether pods run images of a registry on loopback, and no stand-ins."""


class World:
    """One test's own namespace, with helpers for its pods."""

    def __init__(self, client: Client, namespace: str) -> None:
        self.client = client
        self.namespace = namespace

    async def create(self, name: str, *command: str, **spec: Any) -> Obj:
        container = {'name': 'c', 'image': spec.pop('image', 'busybox'), **spec.pop('container', {})}
        if command:
            container['command'] = list(command)
        spec = {'restartPolicy': 'Never', 'terminationGracePeriodSeconds': 1, 'containers': [container], **spec}
        meta = {'name': name, 'namespace': self.namespace, 'labels': {'name': name}}
        return await self.client.create(PODS, {'metadata': meta, 'spec': spec})

    async def until(self, name: str, condition: Callable[[Obj], Any]) -> Obj:
        """The first state of the pod in which `condition` holds; every state on the way is looked at."""
        async with asyncio.timeout(WITHIN_S), contextlib.aclosing(self.states(name)) as states:
            async for pod in states:
                if condition(pod):
                    return pod
        raise AssertionError('the watch ended')

    async def states(self, name: str) -> AsyncIterator[Obj]:
        pod = await self.client.get(PODS, name, self.namespace)
        yield pod
        version = pod['metadata']['resourceVersion']
        selector = f'metadata.name={name}'
        while True:
            stream = self.client.watch(PODS, self.namespace, resource_version=version, field_selector=selector)
            async with contextlib.aclosing(stream):
                async for event in stream:
                    version = event.object['metadata']['resourceVersion']
                    if event.type in {'ADDED', 'MODIFIED'}:
                        yield event.object

    async def phase(self, name: str, phase: str) -> Obj:
        pod = await self.until(name, lambda p: p['status'].get('phase') in {phase, 'Succeeded', 'Failed'})
        assert pod['status']['phase'] == phase, (pod['status'], await self.logs(name))
        return pod

    async def running(self, name: str) -> Obj:
        return await self.until(name, lambda p: 'running' in (first(p).get('state') or {}))

    async def logs(self, name: str, **query: str) -> str:
        path = f'/api/v1/namespaces/{self.namespace}/pods/{name}/log'
        return await (await self.client.request('GET', path, params=query)).text()

    async def output(self, name: str, *command: str, **spec: Any) -> str:
        """What a pod that runs to its end prints."""
        await self.create(name, *command, **spec)
        await self.phase(name, 'Succeeded')
        return await self.logs(name)

    async def delete(self, name: str) -> None:
        await self.client.delete(PODS, name, self.namespace)
        await self.gone(name)

    async def gone(self, name: str) -> None:
        ask = partial(self.client.list, PODS, self.namespace, field_selector=f'metadata.name={name}')
        await until(ask, lambda found: not found.items, **PATIENTLY)

    async def make(self, resource: Any, name: str, **rest: Any) -> Obj:
        return await self.client.create(resource, {'metadata': {'name': name, 'namespace': self.namespace}, **rest})


def first(pod: Obj) -> Obj:
    found: Obj = (pod.get('status', {}).get('containerStatuses') or [{}])[0]
    return found


def ended(pod: Obj) -> Obj:
    found: Obj = (first(pod).get('state') or {}).get('terminated') or {}
    return found


def condition(pod: Obj, kind: str) -> str:
    return next((c['status'] for c in pod.get('status', {}).get('conditions') or () if c['type'] == kind), '')


@contextlib.asynccontextmanager
async def open_world(cluster: LocalCluster) -> AsyncIterator[World]:
    env = Env.real()
    name = f't-{env.new_uid()[:8]}'
    async with Client(load(Path(cluster.data) / 'kubeconfig', env), env, user_agent='conformance') as client:
        await client.create(NAMESPACES, {'metadata': {'name': name}})
        yield World(client, name)
        await client.delete(NAMESPACES, name)


async def says(world: World, pod: str, text: str, **query: str) -> str:
    """The pod's log, once it holds `text`."""
    return await until(lambda: world.logs(pod, **query), lambda log: text in log, **PATIENTLY)
