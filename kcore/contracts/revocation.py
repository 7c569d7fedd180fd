"""Revoked client certificates of removed machines: the entries of a ConfigMap in kube-system. Pure.

`server.UID` revokes every certificate that this server issued to itself; they all have the group `kubeling:server:UID`.
`node.NAME` revokes the certificates that were issued to this node up to the entry's time, so the name can be reused.
"""

from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from email.utils import parsedate_to_datetime
from typing import Any

from kcore.contracts.users import NODE_USER
from kcore.meta.times import format_time

CONFIGMAP = 'kubeling-revoked'
KEY = f'/registry/configmaps/kube-system/{CONFIGMAP}'
SERVER_GROUP = 'kubeling:server:'
BACKDATE = timedelta(minutes=5)
"""A requested certificate begins this long before it is issued, because clocks of other machines may be behind."""


def entries(node: str, server_uid: str, now: datetime) -> dict[str, str]:
    """The ConfigMap entries that revoke a machine's certificates. server_uid: empty for an agent."""
    return dict.fromkeys((f'node.{node}', *((f'server.{server_uid}',) if server_uid else ())), format_time(now))


def revoked(listed: Mapping[str, str], user: str, groups: Iterable[str], begins: datetime) -> bool:
    for group in groups:
        if group.startswith(SERVER_GROUP):
            return f'server.{group.removeprefix(SERVER_GROUP)}' in listed
    until = listed.get(f'node.{user.removeprefix(NODE_USER)}') if user.startswith(NODE_USER) else None
    return until is not None and format_time(begins + BACKDATE) <= until


def revokes(listed: Mapping[str, str], certificate: Mapping[str, Any] | None) -> bool:
    """Like `revoked`, for a certificate in the form of `ssl.SSLSocket.getpeercert`."""
    if not (listed and certificate):
        return False
    subject = [pair for part in certificate['subject'] for pair in part]
    user = next((value for kind, value in subject if kind == 'commonName'), '')
    groups = (value for kind, value in subject if kind == 'organizationName')
    return revoked(listed, user, groups, parsedate_to_datetime(certificate['notBefore']))
