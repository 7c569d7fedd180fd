"""Input and output of child processes."""

import asyncio
from subprocess import PIPE

import pytest

from kcore.children import communicate

pytestmark = pytest.mark.both_loops
MUCH = b'x' * (4 << 20)


async def start(script):
    return await asyncio.create_subprocess_exec('sh', '-c', script, stdin=PIPE, stdout=PIPE, stderr=PIPE)


@pytest.mark.parametrize('has_ended', [True, False])
async def test_a_child_that_reads_no_input_still_gives_its_output(has_ended):
    child = await start('echo out; echo err >&2; exit 3')
    if has_ended:
        await child.wait()
    assert await communicate(child, MUCH) == (b'out\n', b'err\n')
    assert child.returncode == 3


@pytest.mark.parametrize('data', [b'', MUCH], ids=['nothing', 'much'])
async def test_a_child_gets_all_its_input_and_then_its_end(data):
    assert await communicate(await start('cat'), data) == (data, b'')
