"""How often the keys of an identity provider are fetched."""

from datetime import UTC, datetime
from types import SimpleNamespace

import orjson
import pytest

from kapi.authn.identity import BadToken
from kapi.authn.jws import Jws
from kapi.authn.provider import FETCH_BURST, Provider
from kcore.network.calls import Reply
from tests.support.kapi import logins


@pytest.mark.parametrize(
    ('cache_control', 'fetches', 'pause_s'), [('', FETCH_BURST + 1, 1), ('public, max-age=100', 1, 70)]
)
async def test_forged_tokens_cause_few_fetches_and_a_new_key_is_still_found(cache_control, fetches, pause_s):
    issuer = logins.Provider()
    forger = logins.Provider()
    paths = []

    async def get(path):
        paths.append(path)
        return Reply(200, {'Cache-Control': cache_control}, orjson.dumps(issuer.routes()[path]({})))

    clock = SimpleNamespace(monotonic=lambda: 0, wall=lambda: datetime.now(UTC))
    provider = Provider('', SimpleNamespace(get=get), clock)
    token = Jws.parse(forger.token())
    for _ in range(100):
        with pytest.raises(BadToken, match='signature'):
            await provider.verify(token, ['kubeling'], ['ES256'])
    assert paths.count('/keys') == fetches
    issuer.key = forger.key
    clock.monotonic = lambda: pause_s
    assert (await provider.verify(token, ['kubeling'], ['ES256'])).sub == 'jane'
