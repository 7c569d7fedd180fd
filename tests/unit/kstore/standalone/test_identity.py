"""Who a member becomes at its first start, by what the other members answer."""

import pytest

from kcore.env import Env
from kcore.statefile import write_state
from kstore.datadir import IDENTITY_FILE
from kstore.errors import Corrupt, Refused
from kstore.standalone import identity

MEMBERS = {name: [f'http://{name}:2380'] for name in 'abc'}
SILENT = 'a:2380 is not reached'
ADDED = {'cluster': 'theirs', 'members': {1: 'a:2380', 7: 'c:2380'}}
FOUNDER = identity.founder('c', MEMBERS, 'token')


@pytest.fixture
def answers(monkeypatch):
    """The answers that `a` and `b` give, a pair for each time that they are asked."""
    rounds = []

    async def ask(addresses, env, tls):
        assert addresses == ['a:2380', 'b:2380']
        return rounds.pop(0)

    monkeypatch.setattr(identity, 'ask', ask)
    monkeypatch.setattr(identity, 'ASK_S', 0.0)
    monkeypatch.setattr(identity, 'JOIN_ROUNDS', 2)
    return rounds


@pytest.mark.parametrize('rounds', [[[SILENT, ADDED]], [[SILENT, SILENT], [ADDED | {'members': {}}, ADDED]]])
async def test_one_member_that_knows_of_the_addition_is_enough_to_join(answers, rounds):
    answers += rounds
    joined = await identity.join('c', MEMBERS, None, None)
    assert joined == ('c', 7, 'theirs', ADDED['members'], True, MEMBERS['c'])


@pytest.mark.parametrize(
    ('answer', 'words'),
    [
        (SILENT, f'not joined: {SILENT}$'),
        (ADDED | {'members': {1: 'a:2380'}}, 'run `etcdctl member add` first'),
        (ADDED | {'started': [7]}, 'has run before'),
        (ADDED | {'removed': [7]}, 'has run before'),
    ],
)
async def test_a_member_that_cannot_join_is_told_why(answers, answer, words):
    answers += [[SILENT, answer]] * 2
    with pytest.raises(Refused, match=words):
        await identity.join('c', MEMBERS, None, None)


async def test_a_member_cannot_join_a_list_that_has_only_itself():
    with pytest.raises(Refused, match='names no other member'):
        await identity.join('c', {'c': MEMBERS['c']}, None, None)


async def test_a_founder_is_refused_only_by_its_own_cluster_in_which_it_has_run(answers):
    own = {'cluster': FOUNDER.cluster, 'started': [FOUNDER.id]}
    answers += [[SILENT, own | {'cluster': 'other'}], [SILENT, own | {'started': [1]}], [SILENT, own]]
    for _ in range(2):
        assert await identity.found('c', MEMBERS, 'token', None, None) == FOUNDER
    with pytest.raises(Refused, match='has run before'):
        await identity.found('c', MEMBERS, 'token', None, None)


def test_founders_agree_on_their_cluster_only_with_the_same_list_token_and_backup():
    assert identity.founder('a', MEMBERS, 'token').cluster == FOUNDER.cluster
    others = [(MEMBERS | {'d': ['http://d:1']}, 'token', 0), (MEMBERS, 'other', 0), (MEMBERS, 'token', 5)]
    assert FOUNDER.cluster not in {identity.founder('c', *arguments).cluster for arguments in others}
    with pytest.raises(Refused, match='the same id'):
        identity.founder('c', MEMBERS | {'d': MEMBERS['c']}, 'token')


def test_a_stored_identity_is_read_back_unless_it_is_damaged_or_newer(tmp_path):
    disk = Env.real().disk
    assert identity.load(tmp_path, disk) is None
    FOUNDER.save(tmp_path, disk)
    assert identity.load(tmp_path, disk) == FOUNDER
    write_state(disk, tmp_path / IDENTITY_FILE, {'version': identity.VERSION + 1})
    with pytest.raises(Refused, match='this release reads'):
        identity.load(tmp_path, disk)
    (tmp_path / IDENTITY_FILE).write_text('{')
    with pytest.raises(Corrupt):
        identity.load(tmp_path, disk)
