"""A write that is cancelled as its transaction begins leaves the tables usable."""

import subprocess
import sys

import pytest

from tests.support.paths import ROOT

PROGRAM = """
import asyncio, contextlib, pathlib, sys, threading
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Layer, Table

async def main():
    backend = LmdbBackend(pathlib.Path(sys.argv[1]))
    begun, begin = threading.Event(), backend._begin
    backend._begin = lambda: (begin(), begun.set())[0]
    layer = Layer()
    layer.set(Table.KEYS, b'key', b'value')
    write = asyncio.create_task(backend.write([layer], 1))
    await asyncio.sleep(0)
    begun.wait()
    write.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await write
    {step}
    print(backend.applied)
    backend.close()

asyncio.run(main())
"""


@pytest.mark.parametrize('step', ['pass', 'await backend.compact()', 'backend._double_map()'])
def test_the_tables_are_closed_compacted_and_grown_after_it(tmp_path, step):
    argv = [sys.executable, '-c', PROGRAM.format(step=step), str(tmp_path)]  # LMDB would block a whole process
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)
    assert (done.stdout, done.stderr) == ('0\n', '')
