"""Growth of what the API server does: old versions, large objects, many objects, large definitions."""

import asyncio
import contextlib
import functools
from collections.abc import Awaitable, Callable

import orjson

from bench.figures import Figures
from bench.growth import Case, holds
from bench.growth import api_states as states
from bench.growth.api_client import TABLE, Starter, client_of, our_servers
from tests.lab.apiserver import Connection, Server, connected, request
from tests.lab.usage import peak_rss_mb, rss_mb

NAMESPACES = '/api/v1/namespaces'
MAPS = f'{NAMESPACES}/default/configmaps'
CRDS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
LARGE_BYTES = 1_000_000
LISTED = 2_000
EDITS = 5
Job = Callable[[Connection, int], Awaitable[None]]


def _beside_many(kind: type[states.State], count: int, *, restarts: bool = False) -> Figures:
    """Fill a server, read all that it has, and make small changes. `cpu_s` is that of the reads.

    With `restarts` a new process does the reads, and `start_cpu_s` is the cost of its start.
    """
    figures = Figures()

    async def measure(start: Starter) -> None:
        async with contextlib.AsyncExitStack() as running:
            server = running.enter_context(start())
            state = kind(await running.enter_async_context(client_of(server)), count)
            with holds.longest(figures, server.pid, name='fill_held_ms'):
                await state.fill()
            if restarts:
                await running.aclose()
                server = running.enter_context(start())
                state.client = await running.enter_async_context(client_of(server))
                figures.add(start_cpu_s=server.cpu_s())
            with holds.longest(figures, server.pid):
                cpu = server.cpu_s()
                await state.read()
                figures.add(cpu_s=server.cpu_s() - cpu)
                await holds.small_operation(figures, state.change, server.pid)

    with our_servers() as start:
        asyncio.run(measure(start))
    return figures


def _edits(count: int) -> Figures:
    """The memory that stays after further edits of a definition, each followed by a list of its objects."""

    async def measure(server: Server) -> Figures:
        async with client_of(server) as client:
            things = states.CustomObjects(client, count)
            await things.fill()
            memory = []
            for _ in range(EDITS):
                await things.edit()
                await client.read(things.converted)
                memory.append(rss_mb(server.pid))
            return Figures({'grown_mb': [max(memory[-1] - memory[0], 0)]})

    with our_servers() as start, start() as server:
        return asyncio.run(measure(server))


def _measured(job: Job, size: int) -> Figures:
    """CPU and memory that `job` costs the server, after a first small one."""

    async def measure(server: Server) -> Figures:
        async with connected(server, 1) as (connection,):
            await job(connection, 1)
            cpu = server.cpu_s()
            memory = rss_mb(server.pid)
            figures = Figures()
            with holds.longest(figures, server.pid):
                await job(connection, size)
            figures.add(cpu_s=server.cpu_s() - cpu, grown_mb=max(rss_mb(server.pid) - memory, 0))
            return figures

    with our_servers() as start, start() as server:
        return asyncio.run(measure(server))


async def _ask(connection: Connection, method: str, path: str, body: object) -> None:
    status, answer = await connection.call(request(method, path, orjson.dumps(body)))
    if status not in {200, 201}:
        raise RuntimeError(f'{method} {path}: {status}: {answer[:300]!r}')


async def _updates(connection: Connection, count: int) -> None:
    """Updates of one object of a megabyte, each a version that is remembered for a while."""
    name = f'large-{count}'
    await _ask(connection, 'POST', MAPS, {'metadata': {'name': name}})
    for i in range(count):
        data = {'text': str(i) + 'x' * LARGE_BYTES}
        await _ask(connection, 'PUT', f'{MAPS}/{name}', {'metadata': {'name': name}, 'data': data})


async def _objects(connection: Connection, count: int) -> None:
    """Small objects, made and listed."""
    for i in range(count):
        await _ask(connection, 'POST', MAPS, {'metadata': {'name': f'small-{count}-{i}'}, 'data': {'n': str(i)}})
    await connection.call(request('GET', MAPS))


async def _objects_under_a_quota(connection: Connection, count: int) -> None:
    """Small objects in a namespace whose quota counts them."""
    name = f'limited-{count}'
    await _ask(connection, 'POST', NAMESPACES, {'metadata': {'name': name}})
    quota = {'metadata': {'name': 'maps'}, 'spec': {'hard': {'configmaps': str(count)}}}
    await _ask(connection, 'POST', f'{NAMESPACES}/{name}/resourcequotas', quota)
    for i in range(count):
        await _ask(connection, 'POST', f'{NAMESPACES}/{name}/configmaps', {'metadata': {'name': f'small-{i}'}})


async def _keys(connection: Connection, count: int) -> None:
    """Create one ConfigMap with `count` keys."""
    data = {f'key-{i}': 'v' for i in range(count)}
    await _ask(connection, 'POST', MAPS, {'metadata': {'name': f'wide-{count}'}, 'data': data})


async def _definition(connection: Connection, count: int) -> None:
    """A definition whose schema has many fields, each with a pattern and a rule."""
    one = {
        'type': 'string',
        'maxLength': 9,
        'pattern': '^[a-z]+$',
        'x-kubernetes-validations': [{'rule': 'self != ""'}],
    }
    spec = {'type': 'object', 'properties': {f'field{i}': one for i in range(count)}}
    schema = {'openAPIV3Schema': {'type': 'object', 'properties': {'spec': spec}}}
    names = {'plural': f'wides{count}', 'singular': f'wide{count}', 'kind': f'Wide{count}'}
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': schema}
    spec = {'group': 'bench.example.com', 'scope': 'Namespaced', 'names': names, 'versions': [version]}
    await _ask(connection, 'POST', CRDS, {'metadata': {'name': f'wides{count}.bench.example.com'}, 'spec': spec})


def _lists_at_once(accept: str, clients: int) -> Figures:
    """Clients that all list the same objects at one moment. The memory of their idle connections is not counted."""

    async def read(connection: Connection) -> None:
        head = f'GET {MAPS} HTTP/1.1\r\nHost: x\r\nAccept: {accept}\r\nConnection: close\r\n\r\n'
        body = await connection.stream(head.encode())
        while await body.read(LARGE_BYTES):
            pass

    async def measure(server: Server) -> Figures:
        async with connected(server, 1) as (writer,):
            await _objects(writer, min(LISTED, 50 * clients))
        async with connected(server, clients) as connections:
            cpu = server.cpu_s()
            memory = rss_mb(server.pid)
            figures = Figures()
            with holds.longest(figures, server.pid):
                await asyncio.gather(*map(read, connections))
            figures.add(cpu_s=server.cpu_s() - cpu, grown_mb=peak_rss_mb(server.pid) - memory)
            return figures

    with our_servers() as start, start() as server:
        return asyncio.run(measure(server))


CASES = tuple(
    Case(name, usual, functools.partial(_measured, job))
    for name, usual, job in (
        ('updates-of-1-mb', 50, _updates),
        ('objects', 1_000, _objects),
        ('quota', 200, _objects_under_a_quota),
        ('fields-of-an-object', 500, _keys),
        ('fields-of-a-definition', 200, _definition),
    )
)
CASES += (
    Case('lists-at-once', 60, functools.partial(_lists_at_once, 'application/json')),
    Case('tables-at-once', 40, functools.partial(_lists_at_once, TABLE)),
)
CASES += tuple(
    Case(name, usual, functools.partial(_beside_many, kind, restarts=kind in {states.Secrets, states.Definitions}))
    for name, usual, kind in (
        ('definitions', 30, states.Definitions),
        ('custom-objects', 500, states.CustomObjects),
        ('large-secrets', 100, states.Secrets),
        ('namespaces', 100, states.Namespaces),
        ('role-bindings', 200, states.RoleBindings),
        ('events', 500, states.Events),
        ('services', 300, states.Services),
        ('finished-jobs', 200, states.FinishedJobs),
        ('leases', 200, states.Leases),
        ('pods-under-a-quota', 200, states.PodsUnderQuota),
        ('watchers', 100, states.Watchers),
    )
)
CASES += (Case('edits-of-a-definition', 500, _edits),)
