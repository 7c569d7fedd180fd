"""The space of a claim is that of the file system which its pod sees."""

import os
from dataclasses import replace

import pytest

from knode.pods.stats.disks import DiskUsageCache, space


@pytest.mark.parametrize('is_link', [True, False], ids=['local directory', 'mount point'])
async def test_a_claim_is_measured_through_the_root_of_the_pods_shim(env, make_pod, make_state, tmp_path, is_link):
    state = make_state(make_pod(volumes=[{'name': 'v', 'persistentVolumeClaim': {'claimName': 'data'}}]))
    state.checkpoint = replace(state.checkpoint, handle=replace(state.handle, pid=os.getpid()))
    state.paths.volumes.mkdir(parents=True)
    if is_link:
        (state.paths.volumes / 'v').symlink_to(tmp_path)
    else:
        (state.paths.volumes / 'v').mkdir()
    name, found = (await DiskUsageCache(env, tmp_path, lambda: [state]).look()).pods['u1'].claims['v']
    assert (name, found.capacity) == ('data', space(tmp_path).capacity)
