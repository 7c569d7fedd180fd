"""Decides which unused legacy token Secrets are marked as invalid, and which are deleted. Pure.

Only auto-generated tokens are affected: their Secret is listed in the ServiceAccount. A token that is unused for one
period is marked invalid. It is deleted after a second period.
Source: pkg/controller/serviceaccount/legacy_serviceaccount_token_cleaner.go.
"""

from collections.abc import Collection
from datetime import datetime, timedelta
from typing import Literal

from kcore.contracts.tokensecrets import (
    ACCOUNT_UID,
    INVALID_SINCE,
    LAST_USED,
    TOKEN_SECRET_TYPE,
    TRACKING_SINCE_KEY,
    format_day,
    parse_day,
)
from kcore.meta.objects import Obj, annotations_of, deleting, labels_of, name_of, uid_of
from kcore.meta.times import parse_time

Step = Literal['leave', 'mark', 'delete']


def tracked_long_enough(tracking: Obj | None, now: datetime, period: timedelta) -> bool:
    """Whether the use of tokens has been tracked for the whole period.

    The day on which tracking began does not count.
    """
    since = parse_day((tracking.get('data') or {}).get(TRACKING_SINCE_KEY)) if tracking is not None else None
    return since is not None and now >= since + timedelta(days=1) + period


def plan(secret: Obj, account: Obj | None, mounted: Collection[str], now: datetime, period: timedelta) -> Step:
    """Decide about one token Secret.

    `account` is the one that it names, and `mounted` the names of the Secrets that pods use.
    """
    first_day = format_day(now - period)
    labels = labels_of(secret)
    if secret.get('type') != TOKEN_SECRET_TYPE or deleting(secret):
        return 'leave'
    if parse_time(secret['metadata']['creationTimestamp']) >= now - period:
        return 'leave'
    used = labels.get(LAST_USED)
    if used is not None and (parse_day(used) is None or used >= first_day):
        return 'leave'
    if account is None or not _belongs(secret, account) or name_of(secret) in mounted:
        return 'leave'
    invalid = labels.get(INVALID_SINCE)
    if parse_day(invalid) is None:
        return 'mark'
    return 'delete' if str(invalid) < first_day else 'leave'


def _belongs(secret: Obj, account: Obj) -> bool:
    uid = annotations_of(secret).get(ACCOUNT_UID)
    listed = any(ref.get('name') == name_of(secret) for ref in account.get('secrets') or ())
    return listed and uid in (None, '', uid_of(account))
