"""A test can end one simulated container with an exit code or a signal."""

import asyncio

import pytest

from tests.support.rig import VirtualNode


@pytest.mark.parametrize(('code', 'exit_code'), [(0, 0), (3, 3), (-9, 137)])
def test_only_the_named_container_ends_and_a_signal_gives_the_exit_code_of_a_shell(tmp_path, code, exit_code):
    node = VirtualNode(tmp_path)

    async def script():
        containers = [{'name': name, 'image': 'busybox'} for name in 'ab']
        pod = node.create('p', containers=containers, restartPolicy='Never')
        await asyncio.sleep(1)
        node.drivers['process'].end(pod['metadata']['uid'], 'a', code)
        await asyncio.sleep(1)

    node.run(script)
    ended, other = (status['state'] for status in node.status('p')['containerStatuses'])
    assert ended['terminated']['exitCode'] == exit_code
    assert list(other) == ['running']
