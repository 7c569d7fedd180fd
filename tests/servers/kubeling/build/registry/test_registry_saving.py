"""The part of the cluster's registry that a saved cluster takes along."""

import asyncio

from kubeling.build.registry.storage import Storage
from kubeling.cluster.archives.saved.hosted import gather


async def test_only_the_blobs_that_an_image_still_has_are_saved(served, tmp_path):
    manifest = await served.manifest('app', 'one')
    described = await served.put('app', 'v1', manifest)
    half_pushed = await served.blob('app', b'half')
    config = manifest['config']['digest']
    deleted = manifest['layers'][0]['digest']
    assert (await served('DELETE', f'app/blobs/{deleted}')).status == 202
    await asyncio.to_thread(gather, tmp_path / 'images/registry', tmp_path / 'saved', served.env)
    saved = Storage(served.env, tmp_path / 'saved')
    assert saved.manifest('app', 'v1').document.digest == described['digest']
    assert await saved.blob('app', config)
    assert [saved.files.blob(digest).exists() for digest in (half_pushed, deleted)] == [False, False]
