"""The rewriting of links in proxied pages."""

import gzip
import zlib

import pytest

from kapi.server.links import PAGE_BYTES_MAX, Links

LINKS = Links('/P', frozenset({'pod:80'}))
PAGE = b'<a href="/x">\xe9</a>'


@pytest.mark.parametrize(
    ('page', 'expected'),
    [
        ('<a href="/x?a=1&copy=2#f">', '<a href="/P/x?a=1&copy=2#f">'),
        (
            "<IMG alt='a>b' hidden SRC = '/x'/><form action=/y>",
            "<IMG alt='a>b' hidden SRC = '/P/x'/><form action=/P/y>",
        ),
        ('<a href="http://pod:80/x/"><a href="//pod:80/">', '<a href="/P/x/"><a href="/P/">'),
        ('<script src="/s">"<a href=/x>"</SCRIPT><a href=/>', '<script src="/P/s">"<a href=/x>"</SCRIPT><a href=/P/>'),
        ('<a href="x"><a href="#/x"><a href="//other/x"><a href="mailto:a@b"><a href="/P/x"><a href>', None),
        ('<!-- <a href="/x"> --><div href="/x"><a title="href=/x" data-href="/x"> href="/x"', None),
    ],
)
def test_only_links_to_the_proxied_server_change(page: str, expected: str | None) -> None:
    assert LINKS.page(page.encode(), '') == (expected or page).encode()


@pytest.mark.parametrize('piece', [b'<a ', b'<a b="', b'<!--', b'<script>', b'<a b   ', b'<a ='])
def test_long_broken_markup_passes_unchanged(piece: bytes) -> None:
    assert LINKS.page(piece * 50_000, '') == piece * 50_000


def test_compressed_pages_are_read_up_to_the_limit() -> None:
    for window in (15, -15):
        assert LINKS.page(zlib.compress(PAGE, wbits=window), 'deflate') == b'<a href="/P/x">\xe9</a>'
    assert LINKS.page(gzip.compress(bytes(PAGE_BYTES_MAX + 1), 1), 'gzip') is None
    assert LINKS.page(PAGE, 'gzip') is None
    assert LINKS.page(PAGE, 'br') is None
