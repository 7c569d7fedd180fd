"""CustomResourceDefinitions: time and server CPU from the create to the first stored custom object.

Another client reads a namespace meanwhile, and its p99 shows how long a definition holds up other requests. Those
reads are part of `cpu_ms`. Every generated definition has its own field names and rules.
"""

import asyncio
import statistics
import tempfile
from collections.abc import Iterator
from itertools import count, islice
from pathlib import Path

import orjson
import uvloop

from bench.common import Settings, now, percentile
from bench.figures import Figures, emit_each, reporting
from kcore.meta.gvk import CRDS
from kcore.meta.objects import Obj
from tests.lab.apiserver import Connection, Server, connected, request, serving

SMALL, LARGE = 0, 4
"""The sizes of the definitions, in levels of nested structs."""
CASES = {
    'small': (SMALL, 20, 0),
    'large': (LARGE, 4, 0),
    'small/100-present': (SMALL, 20, 100),
    'large/100-present': (LARGE, 4, 100),
}
"""Each case's levels of nesting, number of measured definitions, and least number of existing ones."""
PAUSE_S = 0.005
"""The pause between two reads, and between two attempts to create the custom object."""
SERVED_S = 60.0


def schema(levels: int, name: str) -> Obj:
    text = 'A description of the usual length, as the generators of definitions copy them from comments in Go code.'
    fields: Obj = {f'{name}text{i}': {'type': 'string', 'description': text} for i in range(9)}
    fields[name] = {'type': 'integer', 'minimum': 0, 'default': 1}
    fields['tags'] = {'type': 'array', 'items': {'type': 'string', 'pattern': '^[a-z]+$'}}
    fields |= {f'part{i}': schema(levels - 1, f'{name}x{i}') for i in range(4 if levels else 0)}
    rules = {'x-kubernetes-validations': [{'rule': f'self.{name} < 100'}]} if levels > 1 else {}
    return {'type': 'object', 'description': text, 'properties': fields, **rules}


def definition(number: int, levels: int) -> bytes:
    root = {'type': 'object', 'properties': {'spec': schema(levels, f'n{number}')}}
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': root}}
    names = {'plural': f'things{number}', 'kind': f'Thing{number}'}
    spec = {'group': 'bench.example', 'scope': 'Cluster', 'names': names, 'versions': [version]}
    return orjson.dumps({'metadata': {'name': f'things{number}.bench.example'}, 'spec': spec})


async def _register(connection: Connection, number: int, body: bytes) -> float:
    """Seconds until a custom object is stored."""
    thing = {'apiVersion': 'bench.example/v1', 'kind': f'Thing{number}', 'metadata': {'name': 'a'}, 'spec': {}}
    create = request('POST', f'/apis/bench.example/v1/things{number}', orjson.dumps(thing))
    began = now()
    status, answer = await connection.call(request('POST', CRDS.path(), body))
    assert status == 201, answer[:300]
    async with asyncio.timeout(SERVED_S):
        while (reply := await connection.call(create))[0] == 404:
            await asyncio.sleep(PAUSE_S)
    assert reply[0] == 201, reply
    return now() - began


async def _read(connection: Connection, times: list[float]) -> None:
    while True:
        began = now()
        status, _ = await connection.call(request('GET', '/api/v1/namespaces/default'))
        assert status == 200, status
        times.append(now() - began)
        await asyncio.sleep(PAUSE_S)


async def _measure(server: Server, numbers: Iterator[int], case: tuple[int, int, int], figures: Figures) -> None:
    levels, measured, present = case
    async with connected(server, 2) as (writer, reader), asyncio.TaskGroup() as group:
        for number in numbers:  # at least one, which takes the server's late imports
            await _register(writer, number, definition(number, SMALL))
            if number >= present:
                break
        bodies = {number: definition(number, levels) for number in islice(numbers, measured)}
        gets: list[float] = []
        reading = group.create_task(_read(reader, gets))
        cpu = server.cpu_s()
        times = [await _register(writer, number, body) for number, body in bodies.items()]
        reading.cancel()
        figures.add(
            size_kb=max(map(len, bodies.values())) / 1000,
            served_ms=statistics.median(times) * 1000,
            cpu_ms=(server.cpu_s() - cpu) / measured * 1000,
            get_p99_ms=percentile(sorted(gets), 0.99) * 1000,
        )


def run(settings: Settings) -> None:
    found = {name: Figures() for name in CASES if settings.wants('definitions', name)}
    if not found:
        return
    settings.plan(len(found), 3)
    with reporting(lambda: emit_each('definitions', found)):
        for run in range(settings.runs):
            with tempfile.TemporaryDirectory(prefix='bench-') as home, serving('memory://', Path(home)) as (server, _):
                numbers = count(1)
                for name, figures in found.items():
                    settings.step(name, run)
                    case = (min(CASES[name][0], 2), 1, 0) if settings.smoke else CASES[name]
                    uvloop.run(_measure(server, numbers, case, figures))
