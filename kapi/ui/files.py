"""Serves `static/` at /ui/, and its Swagger page at /swagger-ui/.

The files hold nothing about the cluster, so they need no credentials: the sign-in page must load without any.

Names, annotations, events and logs are drawn as text. Trusted Types forbid turning strings into markup, and scripts and
style sheets need the response's nonce. Style attributes are allowed, because the terminal needs them. Swagger UI runs
without Trusted Types.
"""

import gzip
import hashlib
import secrets
from functools import cache
from pathlib import Path

import orjson
from aiohttp import web

from kcore.logql.fields import LEVEL_RULES
from kcore.network.served_request import HttpRequest

ROOT = Path(__file__).with_name('static')
LEVELS = ROOT / 'levels.js'
"""The path of a generated module, with which the dashboard detects log levels by the rule of the log store."""
PAGES = {'/ui/': 'index.html', '/swagger-ui/': 'swagger.html'}
TYPES = {'.js': 'text/javascript', '.css': 'text/css', '.svg': 'image/svg+xml', '.txt': 'text/plain'}
HEADERS = {
    'Cache-Control': 'no-cache',
    'Cross-Origin-Opener-Policy': 'same-origin',
    'Cross-Origin-Resource-Policy': 'same-origin',
    'Referrer-Policy': 'same-origin',
    'X-Content-Type-Options': 'nosniff',
}
POLICY = (
    "default-src 'none'; script-src 'nonce-{nonce}' 'strict-dynamic'; style-src 'nonce-{nonce}'; "
    "style-src-attr 'unsafe-inline'; img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'"
)
"""The Content-Security-Policy.

`script-src 'self'` would admit scripts of pods, which the proxy subresources serve from this origin.
"""
NO_MARKUP_FROM_STRINGS = "; require-trusted-types-for 'script'; trusted-types 'none'"
"""The Content-Security-Policy directive that requires Trusted Types.

Swagger UI does not get it, because it renders Markdown through a sanitizer.
"""


def serves(path: str) -> bool:
    return path.startswith('/ui/') or path in {'/ui', '/swagger-ui', '/swagger-ui/'}


def respond(request: HttpRequest, path: str) -> web.Response:
    if request.method not in {'GET', 'HEAD'}:
        return web.Response(status=405, headers={'Allow': 'GET, HEAD'})
    if f'{path}/' in PAGES:
        return web.Response(status=301, headers={'Location': f'.{path}/'})
    if path in PAGES:
        return _page(request, path)
    file = _files().get(path)
    if file is None:
        return web.Response(status=404, text='404 page not found\n')
    zipped = 'gzip' in request.headers.get('Accept-Encoding', '')
    body, etag = _content(file, zipped=zipped)
    headers = {**HEADERS, 'ETag': etag, 'Vary': 'Accept-Encoding'}
    if request.headers.get('If-None-Match') == etag:
        return web.Response(status=304, headers=headers)
    if zipped:
        headers['Content-Encoding'] = 'gzip'
    return web.Response(body=body, headers=headers, content_type=TYPES[Path(path).suffix], charset='utf-8')


def _page(request: HttpRequest, path: str) -> web.Response:
    nonce = secrets.token_urlsafe(16)
    policy = POLICY.format(nonce=nonce) + (NO_MARKUP_FROM_STRINGS if path == '/ui/' else '')
    text = _content(ROOT / PAGES[path], zipped=False)[0].decode().replace('{nonce}', nonce)
    # Without credentials, the page shows the sign-in form and does not first send a request that must fail.
    credentials = request.get_extra_info('peercert') or 'Authorization' in request.headers
    text = text.replace('{credentials}', 'true' if credentials else 'false')
    return web.Response(text=text, content_type='text/html', headers={**HEADERS, 'Content-Security-Policy': policy})


@cache
def _files() -> dict[str, Path]:
    """The static files by URL path. Vendored files are stored compressed."""
    found = {f'/ui/{file.relative_to(ROOT).as_posix()}'.removesuffix('.gz'): file for file in ROOT.rglob('*')}
    return {path: file for path, file in found.items() if Path(path).suffix in TYPES} | {'/ui/levels.js': LEVELS}


@cache
def _content(file: Path, *, zipped: bool) -> tuple[bytes, str]:
    """The body of a static file, compressed if `zipped`, and its ETag."""
    body = b'export default %s;\n' % orjson.dumps(LEVEL_RULES) if file == LEVELS else file.read_bytes()
    if zipped != (file.suffix == '.gz'):
        body = gzip.compress(body, mtime=0) if zipped else gzip.decompress(body)
    return body, f'"{hashlib.sha256(body).hexdigest()[:20]}"'
