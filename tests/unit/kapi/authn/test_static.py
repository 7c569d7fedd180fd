"""Token files and bootstrap tokens."""

from pathlib import Path

import pytest

from kapi.authn.static import BadTokenFile, BootstrapTokens, StaticTokens
from kapi.authn.user import AUTHENTICATED, User
from kcore.env import Env
from kcore.meta.times import format_time
from tests.support.kapi.authenticators import JOIN_TOKEN, store_join_token
from tests.support.kapi.cached import StoppedClock


def token_file(text):
    env = Env.sim(1)
    env.disk.replace(Path('/tokens'), text.encode())
    return StaticTokens(Path('/tokens'), env)


@pytest.mark.parametrize(('text', 'name', 'uid', 'groups'), [
    ('t,ada,', 'ada', '', []),
    ('\n\nt,ada,1\n\n', 'ada', '1', []),
    ('t,"a ""d"", a",1,"x,y",,', 'a "d", a', '1', ['x', 'y']),
    (',bob,2\n,eve,3\nt,ada,1,x', 'ada', '1', ['x']),  # lines without a token are no repetitions
    ('t,ada,1,x,y', 'ada', '1', ['x']),
    ('t,bob,2,y\nt,ada,1', 'ada', '1', []),
])  # fmt: skip
async def test_a_token_file_is_read_as_csv(text, name, uid, groups):
    assert await token_file(text).user_of('t') == User(name, (*groups, AUTHENTICATED), uid)


@pytest.mark.parametrize(('text', 'why'), [
    ('t,ada', 'line 1: token,user,uid expected'),
    ('\nt,a"da,1', 'line 2: a quote'),
    ('t,"a\nda",1\nu,bob', 'line 3: token,user,uid expected'),
])  # fmt: skip
def test_a_mistake_in_a_token_file_is_named_with_its_line(text, why):
    with pytest.raises(BadTokenFile, match=why):
        token_file(text)


async def test_a_bootstrap_token_has_ended_in_the_second_of_its_expiration(cache, env):
    clock = StoppedClock(env)
    await store_join_token(cache, expiration=format_time(clock.after(1)).encode())
    tokens = BootstrapTokens(cache, env)
    assert (await tokens.user_of(JOIN_TOKEN)).name == 'system:bootstrap:join01'
    clock.advance(1)
    assert await tokens.user_of(JOIN_TOKEN) is None


async def test_the_description_of_a_bootstrap_token_may_be_any_bytes(cache, env):
    await store_join_token(cache, description=b'caf\xe9')
    assert (await BootstrapTokens(cache, env).user_of(JOIN_TOKEN)).name == 'system:bootstrap:join01'
