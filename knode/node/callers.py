"""The identity of a client of the node's server or of its mesh."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class User:
    """An authenticated client of the node."""

    name: str
    groups: tuple[str, ...] = ()
    uid: str = ''
    extra: tuple[tuple[str, tuple[str, ...]], ...] = ()


def subject(transport: asyncio.BaseTransport | None) -> User | None:
    """The user in the client certificate; None if the client showed none."""
    cert: Mapping[str, Any] = (transport.get_extra_info('peercert') if transport else None) or {}
    pairs = [(k, v) for part in cert.get('subject', ()) for k, v in part]
    name = next((v for k, v in pairs if k == 'commonName'), '')
    return User(name, tuple(v for k, v in pairs if k == 'organizationName')) if name else None
