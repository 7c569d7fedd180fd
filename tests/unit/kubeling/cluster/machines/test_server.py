"""A server's directory: its flags, keys, roster and systemd unit."""

import base64
import contextlib
import io
from dataclasses import replace
from datetime import timedelta
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from cryptography import x509

from kclient.blocking.jointokens import ROSTER_ENTRY
from kclient.errors import Unauthorized
from kcore.contracts import revocation
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import greeting, overview, rotation, sealing, service
from kubeling.cluster.machines.duties import ServerDuties
from kubeling.cluster.machines.keys import SharedKeys
from kubeling.cluster.machines.plan import ServerPlan
from kubeling.cluster.machines.roster import Roster, verified
from kubeling.cluster.machines.settings import applied
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.plan import ADMIN, FRONT_PROXY, STORE_CLIENT
from kubeling.cluster.settings.components import ENTRY_POINTS
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.cluster.machines.server import env, layout

__all__ = ['env', 'layout']


def test_with_an_external_store_no_member_runs_and_the_api_server_gets_its_url(layout, env):
    assert Layout.load(layout.data, env) == layout
    components = {c.role: c for c in ServerPlan(layout, env).components()}
    assert 'store' not in components
    assert ENTRY_POINTS['api'].load()[1].load(components['api'].flags, prog='api').storage == 'kstore://a:1,b:1'


@pytest.mark.parametrize(
    ('given', 'why'),
    [
        ({'machine': 'other'}, 'cannot be changed'),
        ({'address': '10.99.0.2'}, 'cannot be changed'),
        ({'storage': 'mysql://x'}, '--storage'),
        ({'storage': 'memory://'}, '--storage'),
        ({'labels': 'a b=c'}, '--labels'),
        ({'tls_sans': ('https://x',)}, '--tls-san'),
    ],
)
def test_a_bad_option_is_refused_before_it_is_saved(layout, given, why):
    with pytest.raises(ClusterError, match=why):
        applied(layout, override(**given))


@pytest.mark.parametrize('days', [340, 11 * 365])
def test_a_running_server_renews_its_certificates(layout, env, days):
    duties = ServerDuties(layout, SimpleNamespace(env=env))
    roster = Roster.load(layout, env)
    duties.renew(roster)
    env.clock.now += timedelta(days=days)
    duties.renew(roster)
    assert ServerPlan(layout, env).certified()[1] > env.clock.now + timedelta(days=360)


@pytest.mark.parametrize(
    'issue',
    [ServerPlan.prepare, ServerPlan.reissue, partial(ServerPlan.rotate, authorities=True), ServerPlan.forget_old],
    ids=['prepare', 'reissue', 'rotate', 'forget'],
)
def test_the_removal_of_a_server_revokes_its_certificates_of_every_authority(layout, env, issue):
    def revoked_with(machine, uid):
        listed = revocation.entries(machine, uid, env.clock.wall())
        return {
            name
            for name, leaf in leaves.items()
            if revocation.revoked(
                listed,
                leaf.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)[0].value,
                [group.value for group in leaf.subject.get_attributes_for_oid(x509.NameOID.ORGANIZATION_NAME)],
                leaf.not_valid_before_utc,
            )
        }

    issue(ServerPlan(layout, env))
    found = {path.stem: x509.load_pem_x509_certificate(path.read_bytes()) for path in layout.pki.glob('*.crt')}
    leaves = {
        name: certificate
        for name, certificate in found.items()
        if not certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    }
    assert leaves.keys() >= {ADMIN.name, FRONT_PROXY.name, STORE_CLIENT.name}
    assert revoked_with(layout.machine, layout.uid) == leaves.keys()
    assert revoked_with('km2', 'another-uid') == set()


def test_a_rotation_distributes_each_key_before_it_is_used(layout, env):
    old = SharedKeys.read(layout.pki, env).files
    steps = rotation.steps(SharedKeys(old), layout, env, authorities=True, forget_old=True)
    trust, use, forget = (keys.files for keys, _ in steps)
    for name in ('ca.crt', 'store-ca.crt', 'sa.key', 'encryption.keys'):
        new = use[name].removesuffix(old[name])
        assert new
        assert trust[name] == old[name] + new
        assert forget[name] == (use[name] if name == 'encryption.keys' else new)
    assert old['ca.key'] == trust['ca.key'] != use['ca.key']


def test_a_roster_with_an_invalid_signature_is_ignored(layout, env):
    roster = Roster.load(layout, env)
    text = roster.model_dump_json()
    signed = f'{base64.b64encode(Authority(layout.pki, env).sign(text.encode())).decode()}\n{text}'
    assert verified({ROSTER_ENTRY: signed}, roster.authority) == roster
    for edited in (signed.replace('10.99.0.1', '10.99.0.9'), text, '', 'ü\n'):
        assert verified({ROSTER_ENTRY: edited}, roster.authority) is None


def test_every_cut_and_every_flipped_bit_of_a_sealed_stream_is_detected():
    sealer = sealing.Sealer('key', cost=2)
    head = sealer.head
    one = sealer.seal(b'one')
    two = sealer.seal(b'two')
    end = sealer.end()
    whole = head + one + two + end
    assert list(sealing.chunks(io.BytesIO(whole), 'key', cost=2)) == [b'one', b'two']
    flipped = (whole[:at] + bytes([byte ^ 1]) + whole[at + 1 :] for at, byte in enumerate(whole))
    for damaged in (*(whole[:at] for at in range(len(whole))), *flipped, head + two + one + end, head + one + end):
        with pytest.raises(sealing.Unreadable):
            sealing.unseal(damaged, 'key')


def test_an_upgrade_points_the_unit_at_the_new_release(layout, env, tmp_path, monkeypatch):
    monkeypatch.setenv('XDG_CONFIG_HOME', str(tmp_path))
    monkeypatch.setattr(service, 'BOOTED', tmp_path / 'no systemd')
    service.install(layout, env, user=True)
    unit = tmp_path / 'systemd' / 'user' / service.NAME
    installed = unit.read_text()
    monkeypatch.setattr('sys.executable', '/new/bin/python')
    service.repoint(replace(layout, data=tmp_path / 'other'), env)
    assert unit.read_text() == installed
    assert f'{unit} starts another installation' in service.warnings(layout, env)[0]
    service.repoint(layout, env)
    assert service.warnings(layout, env) == []
    assert unit.read_text() == service.unit(layout, user=True)


def test_only_the_owner_can_read_the_variables_of_the_unit(layout, env, tmp_path, monkeypatch):
    monkeypatch.setenv('XDG_CONFIG_HOME', str(tmp_path))
    monkeypatch.setenv('KAPI_STORAGE', 'etcd://me:hunter2%"$@127.0.0.1')
    monkeypatch.setattr(service, 'BOOTED', tmp_path / 'no systemd')
    service.install(layout, env, user=True)
    unit, variables = (tmp_path / 'systemd' / 'user' / name for name in (service.NAME, 'kubeling.env'))
    assert 'hunter2' not in unit.read_text()
    assert f'EnvironmentFile=-{variables}\n' in unit.read_text()
    assert r'KAPI_STORAGE="etcd://me:hunter2%\"\$@127.0.0.1"' in variables.read_text().splitlines()
    assert variables.stat().st_mode & 0o777 == 0o600


async def test_a_key_rotation_that_is_overtaken_by_another_drops_no_key(layout, env, monkeypatch):
    roster = Roster.load(layout, env)
    client = AsyncMock(env=env)
    theirs = []
    client.list.return_value.items = []

    async def change(client, layout, edit=lambda roster: None):
        edit(roster)
        return roster

    def overtake(result):
        Authority(layout.pki, env).renew_secret_keys('encryption.keys')
        theirs.append(SharedKeys.read(layout.pki, env).as_new_generation())
        theirs[-1].install(layout.pki, env)
        roster.keys = theirs[-1].generation

    monkeypatch.setattr(rotation, 'api_client', lambda *_: contextlib.nullcontext(client))
    monkeypatch.setattr(rotation, 'change', change)
    monkeypatch.setattr(rotation, '_confirmed', AsyncMock())
    monkeypatch.setattr(rotation, 'RELOAD_S', 0)
    with monkeypatch.context() as patch:
        patch.setattr(rotation, 'say', overtake)
        with pytest.raises(ClusterError, match='another rotation'):
            await rotation.rotate(layout, env, authorities=False, forget_old=False)
    assert [keys.generation for keys in theirs] == [roster.keys]
    await rotation.rotate(layout, env, authorities=False, forget_old=False)
    keys = theirs[0]
    for call in client.create.call_args_list[-2:]:
        keys = SharedKeys.from_secret(call.args[1], keys.files['transfer.key'])
    assert keys.files['encryption.keys'].endswith(theirs[0].files['encryption.keys'])


async def test_a_machine_whose_certificate_is_refused_says_so(layout, env, monkeypatch):
    monkeypatch.setattr(greeting, 'PATIENCE_S', 0)
    monkeypatch.setattr(overview, 'servers', AsyncMock(return_value=overview.Overview(Roster.load(layout, env))))
    client = SimpleNamespace(get=AsyncMock(side_effect=Unauthorized({'code': 401, 'message': 'Unauthorized'})))
    greeter = greeting.Greeting(layout, env)
    assert not await greeter._ready(client)
    assert "refuses this machine's certificate" in await greeter._delay(client)
