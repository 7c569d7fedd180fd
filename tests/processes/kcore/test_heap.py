"""A component gives back the memory of old garbage, also from the middle of malloc's heap."""

import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, gc, psutil, weakref
from kcore import heap, process
from kcore.settings import Config

class Connection:
    def __init__(self):
        self.cycle = self
        self.buffer = b'x' * 100_000

async def serve(config, env, ready):
    ready()  # freezes the modules, which on some Pythons would make the heap a large one
    for _ in range(2):
        connections = [Connection() for _ in range(1000)]
        gc.collect()  # they are old now
        before = psutil.Process().memory_info().rss
        collected = asyncio.Event()
        weakref.finalize(connections[0], collected.set)
        del connections[::2]
        await collected.wait()
        print((before - psutil.Process().memory_info().rss) >> 20)

heap.PERIOD_S = 0.01
process.main('test', serve, Config())
"""
LARGE_PROGRAM = """
import asyncio, gc, os, socket, sys, weakref
from kcore import heap, process
from kcore.env import openfiles
from kcore.settings import Config

class Connection:
    def __init__(self):
        self.cycle = self

async def serve(config, env, ready):
    examined = []
    gc.callbacks.append(lambda phase, info: info['generation'] == 2 and examined.append(len(gc.get_objects())))
    connection = Connection()
    collected = asyncio.Event()
    weakref.finalize(connection, collected.set)
    objects = [[] for _ in range(2 * heap.OBJECTS_MAX)]
    while len(examined) < 10:
        await asyncio.sleep(heap.PERIOD_S)
    del connection
    print(max(examined) <= heap.OBJECTS_MAX)
    if sys.argv[1] == 'closed':
        with socket.socket() as one, socket.socket(fileno=os.dup2(one.fileno(), 2 * heap.CLOSED_MIN)) as last:
            openfiles.may_accept(last)
    elif sys.argv[1] == 'bytes':
        grown = b'x' * 2 * heap._resident_bytes()
    else:
        heap._resident_bytes = lambda: 1  # as if the new objects filled the holes of an earlier collection
        grown = list(range(2 * sys.getallocatedblocks()))
    await collected.wait()

heap.PERIOD_S = 0.001
process.main('test', serve, Config())
"""


def test_a_large_heap_is_examined_whole_once_many_connections_have_closed():
    assert subprocess.check_output([sys.executable, '-c', LARGE_PROGRAM, 'closed'], text=True, timeout=60) == 'True\n'


@pytest.mark.parametrize('measure', ['bytes', 'objects'])
def test_a_large_heap_is_examined_whole_only_after_the_process_has_doubled(measure):
    assert subprocess.check_output([sys.executable, '-c', LARGE_PROGRAM, measure], text=True, timeout=60) == 'True\n'


def test_the_memory_of_closed_connections_goes_back_to_the_system_again_and_again():
    output = subprocess.check_output([sys.executable, '-c', PROGRAM], text=True, timeout=60)
    first_mb, second_mb = map(int, output.split())
    assert first_mb > 30
    assert second_mb > 30
