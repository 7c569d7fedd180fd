"""Requests for single pods. Reads go round all the pods that were created."""

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import orjson

from bench.api.harness import PODS, Cases, create_all, load, pod
from tests.lab.apiserver import Server, client_tls, request

BINDINGS = '/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings'
VERBS = ('create', 'get', 'get-as-user', 'list', 'patch', 'delete')
"""The measured verbs. `get-as-user` passes RBAC and fair queuing, from which the administrator is exempt."""


async def rates(server: Server, directory: Path, seconds: float, clients: int, verbs: Sequence[str]) -> Cases:
    """Measure the rate of each verb. The first of `verbs` must be `create`."""
    names: list[str] = []

    def creates() -> Iterator[bytes]:
        while True:
            names.append(f'b{clients}-{len(names)}')
            yield request('POST', PODS, pod(names[-1]))

    def gets(prefix: str) -> Iterator[bytes]:
        yield from itertools.cycle([request('GET', prefix + name) for name in names])

    change = b'{"metadata":{"annotations":{"turn":"%d"}}}'
    merge = 'application/merge-patch+json'
    requests = {
        'create': creates(),
        'get': gets(f'{PODS}/'),
        'get-as-user': gets(f'{PODS}/'),
        'list': gets(f'{PODS}?resourceVersion=0&fieldSelector=metadata.name%3D'),
        'patch': (request('PATCH', f'{PODS}/{n}', change % i, merge) for i, n in enumerate(itertools.cycle(names))),
        'delete': (request('DELETE', f'{PODS}/{name}?gracePeriodSeconds=0') for name in names),
    }
    for verb in verbs:
        caller = await _as_viewer(server, directory, f'user-{clients}') if verb == 'get-as-user' else server
        yield f'{verb}/{clients}', await load(caller, clients, requests[verb], seconds)


async def _as_viewer(server: Server, directory: Path, name: str) -> Server:
    role = {'apiGroup': 'rbac.authorization.k8s.io', 'kind': 'ClusterRole', 'name': 'view'}
    binding = {'metadata': {'name': name}, 'roleRef': role, 'subjects': [{'kind': 'User', 'name': name}]}
    await create_all(server, BINDINGS, [orjson.dumps(binding)])
    return replace(server, tls=client_tls(directory, name))
