"""Where a request has its bearer token, which authenticator decides, and how long its result is remembered."""

import pytest

from kapi.authn.bearer import EXTRA_SPACE, TokenCache, TokenUnion, header_token, websocket_token
from kapi.authn.identity import BadToken, TokenInfo
from kapi.authn.user import User
from kcore.sim import SimClock
from tests.support.kapi.authenticators import http_request

ADA = TokenInfo(User('ada'), ('api',))
BOB = TokenInfo(User('bob'), ('api',))
UPGRADE = {'Connection': 'keep-alive, Upgrade', 'Upgrade': 'WebSocket'}
PREFIX = 'base64url.bearer.authorization.k8s.io.'


class Always:
    """An authenticator with one result for all tokens. It raises a result that is a text."""

    def __init__(self, result):
        self.result = result
        self.asked = []

    async def authenticate_token(self, token, audiences):
        self.asked.append(token)
        if isinstance(self.result, str):
            raise BadToken(self.result)
        return self.result


@pytest.mark.parametrize(('header', 'token', 'warnings'), [
    ('Bearer abc', 'abc', []), (' bEARER abc def ', 'abc', []), ('Bearer  abc', '', [EXTRA_SPACE]),
    ('Bearer', '', []), ('Bearer ', '', []), ('Basic abc', '', []), ('', '', []),
])  # fmt: skip
def test_a_header_has_its_token_after_exactly_one_space(header, token, warnings):
    given = []
    assert header_token(header, given) == token
    assert given == warnings


@pytest.mark.parametrize(('changes', 'token'), [
    ({}, 'abc'),
    ({'Upgrade': 'SPDY/3.1'}, ''),
    ({'Connection': 'keep-alive'}, ''),
    ({'Sec-WebSocket-Protocol': 'chat'}, ''),
    ({'Sec-WebSocket-Protocol': PREFIX}, ''),
])  # fmt: skip
def test_a_subprotocol_has_a_token_only_in_an_upgrade_to_websocket(changes, token):
    headers = UPGRADE | {'Sec-WebSocket-Protocol': f'chat, {PREFIX}YWJj'} | changes
    assert websocket_token(http_request(headers)) == token


@pytest.mark.parametrize(('results', 'expected'), [([None, ADA, BOB], ADA), (['bad', BOB], BOB), ([None, None], None)])
async def test_the_first_authenticator_that_accepts_a_token_decides(results, expected):
    assert await TokenUnion([Always(result) for result in results]).authenticate_token('t', ['api']) == expected


async def test_a_token_that_nobody_accepts_has_the_errors_of_all_authenticators():
    union = TokenUnion([Always('expired'), Always(None), Always('revoked')])
    with pytest.raises(BadToken, match=r'^expired, revoked$'):
        await union.authenticate_token('t', ['api'])


@pytest.mark.parametrize(('result', 'ttl_s'), [(ADA, 10), (None, 4)])
async def test_accepted_and_unknown_tokens_are_each_remembered_for_their_own_time(result, ttl_s):
    clock = SimClock()
    inner = Always(result)
    cache = TokenCache(inner, clock, accepted_s=10, unknown_s=4)
    assert await cache.authenticate_token('t', ['api']) == result
    inner.result = BOB
    clock.advance(ttl_s - 1)
    assert await cache.authenticate_token('t', ['api']) == result
    assert await cache.authenticate_token('t', ['vault']) == BOB
    clock.advance(1)
    assert await cache.authenticate_token('t', ['api']) == BOB


async def test_a_full_cache_forgets_its_oldest_token_and_only_for_one_that_it_keeps(monkeypatch):
    monkeypatch.setattr('kapi.authn.bearer.CACHED_MAX', 2)
    inner = Always(None)
    cache = TokenCache(inner, SimClock(), accepted_s=10, unknown_s=0)
    for token in ('a', 'b', 'unknown', 'a', 'c', 'b', 'a'):
        inner.result = None if token == 'unknown' else ADA
        await cache.authenticate_token(token, ['api'])
    assert inner.asked == ['a', 'b', 'unknown', 'c', 'a']


@pytest.mark.parametrize(('bytes_max', 'asked'), [(2_256, 'abca'), (2_255, 'abacba')])
async def test_a_cache_of_large_users_forgets_its_oldest_beyond_the_limit_of_bytes(monkeypatch, bytes_max, asked):
    monkeypatch.setattr('kapi.authn.bearer.CACHED_BYTES_MAX', bytes_max)
    inner = Always(TokenInfo(User('x' * 1_000), ('api',)))  # it counts as 1,128 bytes
    cache = TokenCache(inner, SimClock(), accepted_s=10, unknown_s=0)
    for token in 'abacba':
        await cache.authenticate_token(token, ['api'])
    assert ''.join(inner.asked) == asked
