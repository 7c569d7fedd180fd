"""The media type of a proxied body that names none, by its first bytes. Pure.

Source: the MIME Sniffing standard, which Go's server follows. Its rarer types, such as fonts, count as binary data.
"""

import re

SNIFFED_BYTES = 512
_TAGS = b'!doctype html|html|head|script|iframe|h1|div|font|table|a|style|title|b|body|br|p|!--'
_PATTERNS = {
    'text/html; charset=utf-8': rb'(?i)[\t\n\f\r ]*<(?:%s)[ >]' % _TAGS,
    'text/xml; charset=utf-8': rb'[\t\n\f\r ]*<\?xml',
    'text/plain; charset=utf-16be': rb'\xfe\xff',
    'text/plain; charset=utf-16le': rb'\xff\xfe',
    'application/pdf': rb'%PDF-',
    'application/wasm': rb'\0asm',
    'application/x-gzip': rb'\x1f\x8b\x08',
    'application/zip': rb'PK\x03\x04',
    'image/gif': rb'GIF8[79]a',
    'image/jpeg': rb'\xff\xd8\xff',
    'image/png': rb'\x89PNG\r\n\x1a\n',
    'image/webp': rb'(?s)RIFF....WEBPVP',
    'image/x-icon': rb'\0\0[\x01\x02]\0',
    'text/plain; charset=utf-8': rb'[^\0-\x08\x0b\x0e-\x1a\x1c-\x1f]*\Z',
}
"""The first that matches counts."""


def media_type(body: bytes) -> str:
    start = body[:SNIFFED_BYTES]
    return next((name for name, pattern in _PATTERNS.items() if re.match(pattern, start)), 'application/octet-stream')
