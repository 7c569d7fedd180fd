"""Notices when the cluster's record of its release changes, whichever API server has written it."""

from kapi.loops.triggers import Changes
from kapi.release import record
from kapi.storage.cache import RELEASE_PREFIX, Cache
from kcore.features.choice import ReleaseChoice


async def next_choice(cache: Cache, served: ReleaseChoice) -> ReleaseChoice:
    """Wait until the stored Kubernetes release or API settings differ from `served`, and return them.

    Raises BadSetting.
    """
    with Changes(cache, RELEASE_PREFIX) as changes:
        while (entry := cache.peek(record.KEY)) is None or (choice := record.decode(entry.value)) == served:
            await changes.wait()
    return choice
