"""Finds the unimplemented annotations that protect a backend. Ignoring one would expose the backend.

Source: kubernetes/ingress-nginx, docs/user-guide/nginx-configuration/annotations-risk.md, which lists all of its
annotations. They are recognised by their words, so that misspellings and the names of other controllers count too.
"""

import re

OF_HOST = 'server-snippet', 'auth-tls-', 'ssl-passthrough'
"""The beginnings of the annotations that apply to all paths of a host, including those of other Ingresses."""
_CONTROLLERS = re.compile(
    r'(.*\.)?ingress\.kubernetes\.io|nginx\.(org|com)|haproxy\.(org|com)|haproxy-ingress\.github\.io|konghq\.com'
).fullmatch
_PROTECTS = re.compile(
    r'auth|snippet|(allow|deny|white|black|block)-?list|source-range|cidrs|modsecurity|owasp|waf|jwt|passthrough'
    r'|ssl-verify|middlewares|tls\.options|plugins|policies'
).search
"""Words for a log-in, raw configuration, a list of clients, a firewall, a check of certificates, or another
controller's objects, which may hold any of these. A false alarm costs a 503 and an event; a miss opens a backend."""
_INERT = frozenset(
    {
        'auth-cache-duration',
        'auth-cache-key',
        'auth-keepalive',
        'auth-keepalive-requests',
        'auth-keepalive-share-vars',
        'auth-keepalive-timeout',
        'auth-realm',
        'enable-global-auth',
        'limit-allowlist',
        'limit-whitelist',
        'modsecurity-transaction-id',
        'proxy-ssl-verify-depth',
    }
)
"""Annotations whose name has a protective word, but which restrict nothing by themselves."""


def protects(key: str, value: str) -> bool:
    prefix, _, name = key.lower().rpartition('/')
    if not _CONTROLLERS(prefix) or not _PROTECTS(name) or name in _INERT:
        return False
    if name.endswith(('-url', '-secret')):
        return True
    return value.strip().lower() not in {'', 'false', 'off', 'none'}
