"""What a server advises when store members or certificates are refused, and when it refuses a recovery."""

import asyncio
from datetime import UTC, datetime

import pytest

from kcore.env import Env
from kcore.network.tls import Identity
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import recovery, ways_back
from kubeling.cluster.machines.overview import Overview
from kubeling.cluster.machines.probe import Contact, is_stranger
from kubeling.cluster.machines.report import Report
from kubeling.cluster.machines.roster import Roster, Server
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf

REPLACE = 'kctl cluster replace'
RECOVER = '--recover'
NETWORK = 'do not reach each other'
IF_NEWER = ('older images, that loses the writes that only km1 has', f'{RECOVER}` on km1')
CLOSED = Contact('its port refuses connections')
STRANGE = Contact(ways_back.UNKNOWN_AUTHORITY, datetime(2030, 1, 1, tzinfo=UTC))


def member(number, *, end=(2, 100), leader=0, reaches=(), disputes=(), **more):
    term, index = end
    return {
        'member': number,
        'voters': [1, 2, 3],
        'leader': leader,
        'applied_index': index,
        'last_index': index,
        'last_term': term,
        'alarms': [],
        'reaches': list(reaches),
        'disputes': list(disputes),
        'removed': [],
        **more,
    }


def dispute(number, kind, end=None):
    return {'peer': number, 'address': f'10.0.0.{number}:6461', 'kind': kind, 'log_end': end}


def overview(*members, here='km1', servers=3, silent=CLOSED, **fields):
    entries = {f'km{n}': Server(uid=f'u{n}', ip=f'10.0.0.{n}', member=n, version='1') for n in range(1, servers + 1)}
    roster = Roster(epoch=1, name='c', port_base=6440, authority='', keys='', servers=entries)
    stores = {f'km{status["member"] % 10}': status for status in members}
    apis = {name for name, status in stores.items() if status['leader']}
    quiet = dict.fromkeys(entries.keys() - stores.keys(), silent)
    return Overview(roster, stores, apis, quiet, here=here, **fields)


def working(*disputes, **more):
    """km2 leads, and km3 follows."""
    return member(2, leader=2, reaches=[3], disputes=disputes, **more), member(3, leader=2, reaches=[2], **more)


STAGGERED = (
    member(2, end=(2, 200), disputes=[dispute(3, 'own-log-old', (2, 300))]),
    member(3, end=(2, 300), reaches=[2], disputes=[dispute(1, 'peer-log-old', (2, 100))]),
)
DIVERGED = (member(1, end=(3, 90), disputes=[dispute(2, 'diverged')]), member(2, end=(2, 200)))
LEARNER = member(2, voters=[1])

STATES = {
    'an old copy that has stopped': (
        overview(*working(dispute(1, 'peer-log-old', (2, 5))), is_damaged=True),
        ['km1: its store member is an old copy', 'km2 has the longest log', f'{REPLACE} store-1` on km1'],
        [RECOVER, 'refuses connections'],
    ),
    'an old copy that runs': (
        overview(member(1, disputes=[dispute(3, 'own-log-old')]), *working()),
        ['The API stops if km2 or km3 fails', 'old copy', REPLACE],
        [RECOVER],
    ),
    'a member that was replaced': (overview(member(11), *working(removed=[11])), ['old copy', REPLACE], [RECOVER]),
    'an old copy with old keys': (
        overview(*working(dispute(1, 'peer-log-old')), has_old_keys=True),
        ['missed a rotation', 'remove km1 --force', '--join https://10.0.0.2:6443'],
        [REPLACE, RECOVER],
    ),
    'a newer disk beside an old majority': (
        overview(*working(dispute(1, 'own-log-old', (2, 900)))),
        ['may have writes that they lack', 'To give those up', REPLACE, f'{RECOVER}` on km1', 'That loses', '--join'],
        ['loses no write'],
    ),
    'another history beside a majority': (
        overview(*working(dispute(1, 'peer-log-old'), dispute(1, 'diverged'))),
        ['may have writes that they lack'],
        ['loses no write'],
    ),
    'another history on a server that has stopped': (
        overview(*working(dispute(1, 'diverged')), here='km2'),
        ['may have writes that they lack', 'Start km1'],
        [REPLACE],
    ),
    'copies of three ages': (
        overview(*STAGGERED),
        ['cannot commit', 'km1: its store member is an old', 'km2: its store', 'Stop km3', RECOVER, 'That loses'],
        [REPLACE, 'refuses connections', 'Start km1'],
    ),
    'an old copy, and a server that is off': (
        overview(member(2, disputes=[dispute(1, 'peer-log-old', (2, 5))])),
        ['no majority', 'Start km3 first', 'km2 has the longest log'],
        [REPLACE],
    ),
    'two histories without a leader': (
        overview(*DIVERGED),
        ['km1 and km2: their store members have different histories', 'Choose km1 or km2', 'That loses'],
        [REPLACE, 'the longest log'],
    ),
    'old keys, seen from the cluster': (
        overview(*working(), here='km2', silent=STRANGE, strangers={'km1'}),
        ['km1: it runs, but its certificate', 'remove km1 --force', '--join https://10.0.0.2:6443', *IF_NEWER],
        [REPLACE],
    ),
    'old keys, seen from their server': (
        overview(member(1), silent=STRANGE, strangers={'km2', 'km3'}),
        ['Run `kctl machines` on km2', 'remove km1 --force', *IF_NEWER],
        [REPLACE, 'old keys'],
    ),
    'damage beside a majority': (overview(*working(), is_damaged=True), [REPLACE], [RECOVER, 'restore']),
    'damage without a majority': (overview(member(3), is_damaged=True), ['stop km3', RECOVER], [REPLACE]),
    'damage of the only voter': (overview(LEARNER, servers=2, is_damaged=True), ['stop km2', RECOVER], [REPLACE]),
    'damage of the only server': (overview(servers=1, is_damaged=True), ['kctl restore'], [REPLACE, RECOVER, 'others']),
}


@pytest.mark.parametrize(('found', 'said', 'unsaid'), STATES.values(), ids=STATES)
def test_a_refusal_is_explained_with_only_the_commands_that_work_there(found, said, unsaid):
    text = found.refusal()
    assert [part for part in said if part not in text] == [], text
    assert [part for part in (*unsaid, NETWORK) if part in text] == [], text


def test_a_server_that_is_only_off_or_cut_off_is_no_refusal():
    assert overview(*working()).refusal() == ''
    cut = overview(member(1), *working())
    assert cut.refusal() == ''
    assert NETWORK in cut.tolerance()


def test_a_server_that_was_just_removed_is_no_old_copy():
    found = overview(member(1), *working(removed=[1]), here='km2')
    del found.roster.servers['km1']
    assert found.refusal() == ''


def test_the_machines_table_calls_a_refused_member_refused():
    found = overview(*working(dispute(1, 'peer-log-old')))
    assert [one['store'] for one in Report(found, {}, Env.real()).machines()] == ['refused', 'leader', 'follower']


def test_without_a_majority_the_server_with_the_longest_log_is_the_one_to_recover():
    five = {'voters': [1, 2, 3, 4, 5]}
    found = overview(member(1, end=(2, 900), **five), member(2, end=(3, 800), **five), servers=5)
    assert 'stop km2 and run `kctl server --recover`' in found.tolerance()
    assert 'No other pod starts until a majority' in found.tolerance()


def test_a_recovery_is_refused_while_a_longer_log_is_known():
    with pytest.raises(ClusterError, match=r'km3 has a longer log.* stop all servers and repeat'):
        recovery.losses(overview(*STAGGERED), (2, 100))
    assert recovery.losses(overview(*STAGGERED), (2, 300)) == []


def test_a_recovery_says_whose_writes_it_loses():
    found = overview(member(2, end=(3, 200), disputes=[dispute(1, 'diverged')]))
    said = '\n'.join(recovery.losses(found, (2, 100)))
    assert 'km2 has another history. The writes that only it has are lost' in said
    assert 'km3: its port refuses connections.\n  Writes that only those servers have are lost' in said


def test_a_recovery_is_refused_while_a_server_with_other_keys_runs():
    with pytest.raises(ClusterError, match=r'km2 is not lost: .* stop it first'):
        recovery.losses(overview(servers=2, silent=STRANGE, strangers={'km2'}), (2, 100))


async def test_only_a_certificate_of_an_unknown_authority_makes_a_stranger(tmp_path):
    env = Env.real()
    own, other = (Authority(tmp_path / name, env) for name in ('own', 'other'))
    pair = own.ensure(Leaf('api', 'api', serves=('127.0.0.1',)))
    other.ensure(Leaf('api', 'api'))
    trusting, distrusting = (Identity(env, None, (one.file,)).client() for one in (own, other))
    tls = Identity(env, pair, (), client_certificates=0).server()
    async with await asyncio.start_server(lambda _, writer: writer.close(), '127.0.0.1', 0, ssl=tls) as server:
        address = server.sockets[0].getsockname()
        assert await is_stranger(address, distrusting, env)
        assert not await is_stranger(address, trusting, env)
    assert not await is_stranger(address, distrusting, env)
