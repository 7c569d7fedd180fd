"""The identity of a client of the node's server or of its mesh."""

import asyncio
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any


@dataclass(frozen=True, slots=True)
class User:
    """An authenticated client of the node."""

    name: str
    groups: tuple[str, ...] = ()
    uid: str = ''
    extra: tuple[tuple[str, tuple[str, ...]], ...] = ()


def certificate_user(transport: asyncio.BaseTransport | None) -> User | None:
    """The user in the client certificate; None if the client showed none."""
    pairs = [(k, v) for part in _certificate(transport).get('subject', ()) for k, v in part]
    name = next((v for k, v in pairs if k == 'commonName'), '')
    return User(name, tuple(v for k, v in pairs if k == 'organizationName')) if name else None


def has_expired(transport: asyncio.BaseTransport | None, now: datetime) -> bool:
    """Whether the client certificate has expired. TLS checks that only in the handshake."""
    not_after = _certificate(transport).get('notAfter')
    return not_after is not None and ssl.cert_time_to_seconds(not_after) <= now.timestamp()


def _certificate(transport: asyncio.BaseTransport | None) -> Mapping[str, Any]:
    return (transport.get_extra_info('peercert') if transport else None) or {}
