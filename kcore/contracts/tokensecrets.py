"""Secrets that carry a service account token, and the date of its last use.

Source: pkg/serviceaccount/legacy.go, pkg/controlplane/controller/legacytokentracking.
"""

from datetime import datetime

TOKEN_SECRET_TYPE = 'kubernetes.io/service-account-token'  # noqa: S105 — no secret
ACCOUNT_ANNOTATION = 'kubernetes.io/service-account.name'
"""The annotation that names a token Secret's service account."""
ACCOUNT_UID = 'kubernetes.io/service-account.uid'
"""The annotation with the uid of a token Secret's service account."""
LAST_USED = 'kubernetes.io/legacy-token-last-used'
"""The label with the day on which a token was last used."""
INVALID_SINCE = 'kubernetes.io/legacy-token-invalid-since'
"""The label with the day since which a token is invalid."""
TRACKING_CONFIGMAP = 'kube-apiserver-legacy-service-account-token-tracking'
"""The ConfigMap in kube-system that says since when the use of tokens is tracked."""
TRACKING_SINCE_KEY = 'since'
"""The entry of TRACKING_CONFIGMAP with the first day of tracking."""


def format_day(when: datetime) -> str:
    """The day of a UTC time, as a text that sorts by date."""
    return f'{when:%Y-%m-%d}'


def parse_day(text: str | None) -> datetime | None:
    """The start of a day in UTC; None if the text is not a date."""
    try:
        return datetime.strptime(f'{text}Z', '%Y-%m-%d%z')
    except ValueError:
        return None
