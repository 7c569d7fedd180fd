"""Rewrites the redirects and HTML links of a proxied server, so that they lead through the proxy again. Pure.

Only the URLs change; all other bytes of a page stay as they are, in any ASCII-compatible encoding. As upstream, URLs in
scripts and style sheets are not rewritten. Source: apimachinery pkg/util/proxy/transport.go.
"""

import re
import zlib
from dataclasses import dataclass

PAGE_BYTES_MAX = 4 * 1024 * 1024
"""A page that is larger, compressed or not, is passed on unchanged."""

_TAGS_BY_ATTRIBUTE = {
    'action': 'form', 'background': 'body', 'cite': 'blockquote del ins q', 'classid': 'object',
    'codebase': 'applet object', 'data': 'object', 'formaction': 'button input', 'href': 'a area base link',
    'icon': 'command', 'longdesc': 'frame iframe img', 'manifest': 'html', 'poster': 'video', 'profile': 'head',
    'src': 'audio embed frame iframe img input script source video', 'usemap': 'img input object',
}  # fmt: skip
_LINKS = frozenset((tag, name) for name, tags in _TAGS_BY_ATTRIBUTE.items() for tag in tags.split())
_FLAGS = re.ASCII | re.DOTALL | re.IGNORECASE | re.VERBOSE
# Every part matches up to the end of the text if it is not closed, so the time is linear for broken HTML too.
_MARKUP = re.compile(
    r"""<!--.*?(?:-->|\Z)
    | <(?P<tag>(?P<raw>script|style|textarea|title)(?=[\s/>])|[a-z][^\s/>]*)
      (?P<attributes>(?:[^>=]+|=\s*(?:"[^"]*"?|'[^']*'?|[^\s>]*)){0,1000})
      (?P<text>(?(raw).*?(?=</(?P=raw)|\Z)))""",
    _FLAGS,
)
_ATTRIBUTE = re.compile(r"""(?P<name>[^\s/=]+)(?:\s*=\s*(?P<value>"[^"]*"|'[^']*'|\S*))?""", _FLAGS)
_URL = re.compile(r'(?:(?:[a-z][a-z0-9+.-]*:)?//(?P<host>[^/?\#]*))?(?P<rest>.*)', _FLAGS)
_WINDOWS = {'gzip': (31,), 'deflate': (15, -15)}
"""zlib's `wbits` by Content-Encoding. Servers send deflate both with and without the zlib header."""


@dataclass(frozen=True, slots=True)
class Links:
    prefix: str
    """The path of the proxy, without a trailing slash."""
    hosts: frozenset[str]
    """The values of `host:port` by which the proxied server may name itself."""

    def url(self, url: str) -> str:
        """Rewrite one URL to lead through the proxy. Relative URLs and those of other hosts stay as they are."""
        found = _URL.match(url)
        assert found is not None
        host = found['host']
        rest = found['rest']
        if not rest.startswith('/') or (host is not None and host not in self.hosts):
            return url
        return rest if rest.startswith(self.prefix) else self.prefix + rest

    def page(self, body: bytes, content_encoding: str) -> bytes | None:
        """The rewritten page, not compressed. None if it cannot be read."""
        plain = _decompressed(body, content_encoding) if content_encoding not in {'', 'identity'} else body
        if plain is None:
            return None
        return _MARKUP.sub(self._markup, plain.decode('latin-1')).encode('latin-1')

    def _markup(self, found: re.Match[str]) -> str:
        if not found['attributes']:
            return found[0]
        tag = found['tag'].lower()

        def attribute(one: re.Match[str]) -> str:
            value = one['value']
            if not value or (tag, one['name'].lower()) not in _LINKS:
                return one[0]
            quote = value[0] if value[0] in '"\'' else ''
            return one[0].removesuffix(value) + quote + self.url(value[len(quote) :])

        return f'<{found["tag"]}{_ATTRIBUTE.sub(attribute, found["attributes"])}{found["text"]}'


def _decompressed(body: bytes, content_encoding: str) -> bytes | None:
    for window in _WINDOWS.get(content_encoding, ()):
        reader = zlib.decompressobj(window)
        try:
            plain = reader.decompress(body, PAGE_BYTES_MAX)
        except zlib.error:
            continue
        return plain if reader.eof and not reader.unused_data else None
    return None
