"""Secrets that carry a service account token, and the date of its last use.

Source: pkg/serviceaccount/legacy.go, pkg/controlplane/controller/legacytokentracking.
"""

from __future__ import annotations

from datetime import datetime

TYPE = 'kubernetes.io/service-account-token'
ACCOUNT, ACCOUNT_UID = 'kubernetes.io/service-account.name', 'kubernetes.io/service-account.uid'
"""The annotations that name a token Secret's service account and its uid."""
LAST_USED, INVALID_SINCE = 'kubernetes.io/legacy-token-last-used', 'kubernetes.io/legacy-token-invalid-since'
"""The labels with the days on which a token was last used, and since which it is invalid."""
TRACKING, SINCE = 'kube-apiserver-legacy-service-account-token-tracking', 'since'
"""The ConfigMap in kube-system, and its entry, that say from which day on uses are noted."""


def day(when: datetime) -> str:
    """The day of a UTC time, as a text that sorts by date."""
    return f'{when:%Y-%m-%d}'


def parse_day(text: str | None) -> datetime | None:
    """The start of a day in UTC; None if the text is not a date."""
    try:
        return datetime.strptime(f'{text}Z', '%Y-%m-%d%z')
    except ValueError:
        return None
