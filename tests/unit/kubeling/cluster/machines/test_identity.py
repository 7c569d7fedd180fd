"""Which directory counts as a copy of its machine, and which cluster as a machine's own."""

import base64
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from kclient.blocking.jointokens import ROSTER_ENTRY, public_kubeconfig
from kcore.env import Env
from kubeling.cluster.machines import founding, identity, trust
from kubeling.cluster.machines.identity import MachineIdentity, Move, Signs
from kubeling.cluster.machines.retirement import Retired
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.settings.layout import MachineLayout
from tests.support.kubeling.cluster.machines.server import OPTIONS, env, layout  # noqa: F401 — fixtures

KM4 = MachineLayout(Path('/data'), machine='km4', uid='1', ip='10.0.0.4')
KNOWN = MachineIdentity('1', 'own', moves=1)
IN_PLACE = Signs(machine_id='own', has_new_address=False, addresses=['10.0.0.4'], last_move=Move(1, '10.0.0.4'))
MOVED = replace(IN_PLACE, has_new_address=True, addresses=['10.0.0.5'])
CASES = {
    'a restart': (KNOWN, IN_PLACE, ''),
    'no server answers': (KNOWN, replace(IN_PLACE, last_move=None), ''),
    'a new address': (KNOWN, MOVED, ''),
    'a container with a new machine id': (KNOWN, replace(IN_PLACE, machine_id='other'), ''),
    'no machine id': (KNOWN, replace(MOVED, machine_id=''), ''),
    'a directory of an earlier release': (MachineIdentity('1'), replace(MOVED, last_move=None), ''),
    'an image from before its own move': (KNOWN, replace(MOVED, last_move=Move(2, '10.0.0.5')), ''),
    'a store from before its move': (KNOWN, replace(IN_PLACE, last_move=Move(0, '10.0.0.9')), ''),
    'another machine': (KNOWN, replace(MOVED, machine_id='other'), 'another /etc/machine-id'),
    'a copy has moved since': (KNOWN, replace(IN_PLACE, last_move=Move(2, '10.0.0.1')), 'moved to 10.0.0.1'),
    'a copy has made the same move': (KNOWN, replace(IN_PLACE, last_move=Move(1, '10.0.0.9')), 'moved to 10.0.0.9'),
    'it was refused before': (replace(KNOWN, objection='ran elsewhere'), MOVED, 'ran elsewhere'),
}


@pytest.mark.parametrize(('known', 'signs', 'why'), CASES.values(), ids=CASES)
def test_a_directory_that_may_be_a_copy_starts_only_if_its_owner_says_so(known, signs, why):
    found = identity.objection(KM4, known, signs, moved=False)
    assert why in found if why else not found
    assert not identity.objection(KM4, known, signs, moved=True)


@pytest.mark.parametrize('signs', [IN_PLACE, MOVED])
def test_no_option_starts_a_machine_that_runs_elsewhere(signs):
    assert 'already runs' in identity.objection(KM4, KNOWN, replace(signs, runs_elsewhere=True), moved=True)


def test_a_refusal_lasts_until_the_owner_moves_the_machine_or_it_joins_again(tmp_path, env):  # noqa: F811
    here = replace(KM4, data=tmp_path)
    KNOWN.save(here, env)
    for signs in (replace(MOVED, runs_elsewhere=True), MOVED):
        with pytest.raises(Retired, match='already runs'):
            identity.require_original(here, signs, env, moved=False)
    assert identity.require_original(here, MOVED, env, moved=True) == MachineIdentity('1', 'own', moves=2)
    assert MachineIdentity.load(replace(here, uid='2'), env) == MachineIdentity('2')


def test_a_damaged_file_keeps_no_machine_from_starting(tmp_path, env):  # noqa: F811
    (tmp_path / identity.FILE).write_text('{')
    assert identity.require_original(replace(KM4, data=tmp_path), IN_PLACE, env, moved=False).machine_id == 'own'


@pytest.mark.parametrize(
    ('annotation', 'gives_way', 'publishes'),
    [
        ('', False, True),
        ('1 1 10.0.0.4', False, False),
        ('1 0 10.0.0.9', False, True),
        ('1 2 10.0.0.1', True, False),
        ('1 2 10.0.0.4', False, False),
        ('earlier-uid 2 10.0.0.1', False, True),
    ],
)
async def test_a_running_machine_gives_way_only_to_a_later_move_of_a_copy(tmp_path, annotation, gives_way, publishes):
    client = SimpleNamespace(env=Env.real(), patch=AsyncMock())
    here = replace(KM4, data=tmp_path)
    KNOWN.save(here, client.env)
    node = {'metadata': {'resourceVersion': '7', 'annotations': {identity.MOVE_ANNOTATION: annotation}}}
    await identity.defend(client, here, node)
    assert (bool(MachineIdentity.load(here, client.env).objection), client.patch.called) == (gives_way, publishes)


def published(server, roster, env):  # noqa: F811
    """The data of cluster-info, with a roster that this server has signed."""
    authority = Authority(server.pki, env)
    text = roster.model_dump_json()
    return {
        'kubeconfig': public_kubeconfig(roster.urls(), authority.certificate_pem),
        ROSTER_ENTRY: f'{base64.b64encode(authority.sign(text.encode())).decode()}\n{text}',
    }


@pytest.mark.parametrize('origin', ['an id', ''], ids=['this release', 'release 0.7.0'])
def test_a_cluster_with_other_keys_is_recognized_after_a_restore(layout, env, tmp_path, origin):  # noqa: F811
    known = Roster.load(layout, env).model_copy(update={'origin': origin})
    other = founding.new_cluster(tmp_path / 'other', OPTIONS, env)
    stranger = Roster.load(other, env)
    assert not trust.is_own_cluster(known, 'agent', published(other, stranger, env))
    assert trust.is_own_cluster(
        known, 'agent', published(other, stranger.model_copy(update={'removed': ['agent']}), env)
    )
    founding.begin_epoch(other, env, known)
    assert trust.is_own_cluster(known, 'agent', published(other, Roster.load(other, env), env))
