"""Builds the settings of an API server."""

from typing import Any

from kapi.config import ApiConfig


def settings(authority: Any, **changes: Any) -> ApiConfig:
    cert, key = authority.issue('server', 'kubernetes')
    given = {'listen': '127.0.0.1:0', 'tls_cert': cert, 'tls_key': key, 'client_ca': authority.directory / 'ca.crt'}
    return ApiConfig(**{**given, **changes})
