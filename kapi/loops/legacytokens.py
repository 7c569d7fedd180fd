"""Labels a token Secret with the day of its last use. The controller manager removes tokens that stay unused.

Source: pkg/serviceaccount/legacy.go (patchSecretWithLastUsedDate).
"""

from __future__ import annotations

from datetime import timedelta

import structlog

from kapi.errors import ApiError
from kapi.kinds.core.secret import KIND
from kapi.registry.own import OwnWrites
from kapi.storage.base import StorageError
from kcore.meta.objects import Obj, key_of, labels_of
from kcore.meta.tokensecrets import LAST_USED, day

log = structlog.get_logger('kapi.authn')


async def note_use(own: OwnWrites, secret: Obj) -> None:
    """Writes at most once a day. The token stays valid if the write fails."""
    now = own.clock.wall()
    recent = day(now), day(now + timedelta(days=1))  # another server's clock may be ahead
    if labels_of(secret).get(LAST_USED) in recent:
        return

    def label(current: Obj) -> None:
        if labels_of(current).get(LAST_USED) not in recent:
            current['metadata']['labels'] = {**labels_of(current), LAST_USED: day(now)}

    try:
        await own.change(KIND, secret, label)
    except (ApiError, StorageError) as e:
        log.warning('the use of a token was not noted', secret=key_of(secret), err=str(e))
