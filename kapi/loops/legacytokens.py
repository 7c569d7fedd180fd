"""Labels a token Secret with the day of its last use. The controller manager removes tokens that stay unused.

Source: pkg/serviceaccount/legacy.go (patchSecretWithLastUsedDate).
"""

import structlog

from kapi.errors import ApiError
from kapi.kinds.core.secret import KIND
from kapi.registry.own import OwnWrites
from kapi.storage.base import StorageError
from kcore.contracts.tokensecrets import LAST_USED, format_day, parse_day
from kcore.meta.objects import Obj, key_of, labels_of

log = structlog.get_logger('kapi.authn')


async def record_token_use(own: OwnWrites, secret: Obj) -> None:
    """Label a token Secret with today's date, at most once a day. The token stays valid if the write fails."""
    now = own.clock.wall()

    def is_noted(found: Obj) -> bool:
        """Whether the label names today or a later day. A clock that is behind must not make the token look unused."""
        used = labels_of(found).get(LAST_USED)
        return parse_day(used) is not None and str(used) >= format_day(now)

    if is_noted(secret):
        return

    def label(current: Obj) -> None:
        if not is_noted(current):
            current['metadata']['labels'] = {**labels_of(current), LAST_USED: format_day(now)}

    try:
        await own.change(KIND, secret, label)
    except (ApiError, StorageError) as e:
        log.warning('the use of a token was not noted', secret=key_of(secret), err=str(e))
