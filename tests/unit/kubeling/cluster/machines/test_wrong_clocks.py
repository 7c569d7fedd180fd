"""A server whose clock is wrong harms no other machine, and what release 0.4.0 has published then is repaired."""

import base64
from datetime import timedelta
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from kclient.blocking.jointokens import ROSTER_ENTRY
from kclient.certificates import validity_period
from knode.agent.discovery import JoinError
from kubeling.cluster.machines import clocks, roster
from kubeling.cluster.machines.duties import ServerDuties
from kubeling.cluster.machines.plan import credentials
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.pki.certificates import Authority
from tests.support.kubeling.cluster.machines.server import env, layout

__all__ = ['env', 'layout']

YEAR = timedelta(days=365)


@pytest.fixture
def duties(layout, env):
    return ServerDuties(layout, SimpleNamespace(env=env))


@pytest.fixture
def damaged(layout, env):
    """The roster as 0.4.0 has left it after a clock was 12 years ahead."""
    own = Authority(layout.pki, env)
    period = env.clock.now + 11 * YEAR, env.clock.now + 22 * YEAR
    certificate = own._authority(own._key, own._certificate.subject, own._key, period)
    return Roster.load(layout, env).model_copy(update={'authority': certificate.public_bytes(Encoding.PEM).decode()})


@pytest.mark.parametrize('years', [12, -12])
def test_an_authority_that_a_wrong_clock_has_renewed_is_valid_by_both_clocks(layout, env, duties, years):
    times = env.clock.now, env.clock.now + years * YEAR
    env.clock.now = times[1]
    duties.renew(Roster.load(layout, env))
    for pem in ((layout.pki / 'ca.crt').read_text(), duties._amend(Roster.load(layout, env)).authority):
        begins, ends = validity_period(pem.encode())
        assert begins < min(times) < max(times) < ends


def test_a_server_repairs_the_roster_once_and_keeps_the_end_that_0_4_0_prefers(env, duties, damaged):
    repaired = duties._amend(damaged.model_copy(deep=True))
    begins, ends = validity_period(repaired.authority.encode())
    assert begins < env.clock.now
    assert ends == validity_period(damaged.authority.encode())[1]
    assert duties._amend(repaired.model_copy(deep=True)) == repaired


def test_an_agent_installs_no_authority_that_is_invalid_by_its_clock(layout, env, damaged):
    own = credentials(layout, env)
    before = own.authority.read_bytes()
    with pytest.raises(JoinError, match='check the clocks'):
        own.trust(damaged.authority.encode())
    assert own.authority.read_bytes() == before


async def test_a_damaged_machine_takes_the_authority_of_a_newer_signed_roster(layout, env, damaged, monkeypatch):
    sound = Roster.load(layout, env).model_copy(update={'serial': 2})
    text = sound.model_dump_json()
    signature = base64.b64encode(Authority(layout.pki, env).sign(text.encode())).decode()

    async def cluster_info(servers, env):
        return {ROSTER_ENTRY: f'{signature}\n{text}'}, env.clock.now

    monkeypatch.setattr(roster, 'cluster_info', cluster_info)
    assert await roster.usable_authority(damaged, env) == sound.authority
    assert await roster.usable_authority(damaged.model_copy(update={'serial': 3}), env) == damaged.authority
    text = text.replace('10.99.0.1', '10.99.0.9')
    assert await roster.usable_authority(damaged, env) == damaged.authority


@pytest.mark.parametrize(
    ('offsets', 'outvoted'),
    [
        ((0, 900, 900), True),
        ((-900, -900), True),
        ((0, 0, 900), False),
        ((0, 900), False),
        ((-900, 0, 900), False),
        ((0, 290, 290), False),
    ],
)
def test_a_clock_is_wrong_only_against_most_of_the_three_servers(offsets, outvoted):
    assert clocks.is_outvoted(dict(zip('abc', offsets, strict=False)), 3) is outvoted
