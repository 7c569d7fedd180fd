"""Filters that rewrite the redirects and cookies of a backend. Builders raise ValueError.

Source: nginx.org, ngx_http_proxy_module: proxy_redirect, proxy_cookie_domain and proxy_cookie_path.
"""

import re
from collections.abc import Callable
from functools import partial

from kingress.routing import variables
from kingress.routing.filters import header
from kingress.routing.messages import Filter, Request, Response

Replace = Callable[[bytes, bytes, bytes], bytes]
"""A function that gets the text to look for, its replacement and a value, and returns the new value."""
_REDIRECT = re.compile(rb'(?im)^(location:[\t ]*+|refresh:[^\r]*?url=)([^\r]*+)')
_DOMAIN = re.compile(rb'(?im)^(set-cookie:[^\r]*?; *+domain=\.?)([^;\r]*+)')
_PATH = re.compile(rb'(?im)^(set-cookie:[^\r]*?; *+path=)([^;\r]*+)')


def redirects(old: str, new: str) -> Filter:
    return _replacing(_REDIRECT, _start, old, new)


def cookie_paths(old: str, new: str) -> Filter:
    return _replacing(_PATH, _start, old, new)


def cookie_domains(old: str, new: str) -> Filter:
    return _replacing(_DOMAIN, _whole, old.removeprefix('.'), new.removeprefix('.'))


def _start(old: bytes, new: bytes, value: bytes) -> bytes:
    return new + value[len(old) :] if value.startswith(old) else value


def _whole(old: bytes, new: bytes, value: bytes) -> bytes:
    return new if value.lower() == old.lower() else value


def _replacing(places: re.Pattern[bytes], replace: Replace, old: str, new: str) -> Filter:
    if old.startswith('~'):
        raise ValueError('a regular expression is not supported here')
    sought, put = (variables.template(header('replacement', text)[1]) for text in (old, new))

    def edit(before: bytes, after: bytes, response: Response) -> None:
        if not response.is_own:
            response.headers = places.sub(lambda found: found[1] + replace(before, after, found[2]), response.headers)

    def register(request: Request) -> None:
        request.after += (partial(edit, sought(request), put(request)),)

    return register
