"""What a node decides about an `nfs` volume before it calls `mount`. `tests/guest/nfs.py` mounts real exports."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from knode.localvolumes import mounting
from knode.node.errors import VolumeError
from knode.node.linux.userns import UserIdMode
from knode.pods.volumes.manager import Volumes
from knode.pods.volumes.types import nfs
from knode.runtime.driver import Capabilities
from tests.support.knode.pods.volumes.fixtures import Objects, mounted

ROOT_AGENT = Capabilities(isolates_fs=True, ids=UserIdMode.ROOT)


@pytest.fixture
def set_up(env, make_pod, make_state, monkeypatch):
    """Sets up a pod with an inline volume. Returns the exports that were tried, and the volume's path."""
    monkeypatch.setattr(mounting, 'find', lambda program: f'/sbin/{program}')

    async def run(server, *, can=ROOT_AGENT, level='privileged', root=None, is_used=True, refusing=(), **source):
        tried = []

        async def as_root(work, fds):
            tried.append(work.args[0])
            if tried[-1].address in refusing:
                raise VolumeError('refused')

        monkeypatch.setattr(nfs, 'as_root', as_root)
        pod = make_pod(volumes=[{'name': 'v', 'nfs': {'server': server, 'path': '/data', **source}}])
        state = make_state(mounted(pod) if is_used else pod, can=can, alive=lambda handle: False)
        state.checkpoint = replace(state.checkpoint, level=level)
        nothing = dict.fromkeys(('node_network', 'node_root', 'volume_view'))
        volumes = Volumes(SimpleNamespace(env=env, objects=Objects(), is_paced=False, root=root, **nothing), state)
        await volumes.set_up(pod)
        return tried, volumes.path('v')

    return run


@pytest.mark.parametrize(
    ('server', 'address'), [('127.0.0.2', '127.0.0.2'), ('[::1]', '::1'), ('::ffff:127.0.0.2', '127.0.0.2')]
)
async def test_an_export_is_mounted_by_its_servers_address(set_up, server, address):
    [export], _ = await set_up(server, readOnly=True)
    assert (export.address, export.path, export.options) == (address, '/data', ('ro',))


@pytest.fixture
def nas(monkeypatch):
    """The addresses of every server's name."""
    addresses = ['fd00::1', '192.0.2.1', '192.0.2.2']

    async def addresses_of(name):
        return addresses

    monkeypatch.setattr(nfs, 'addresses_of', addresses_of)
    return addresses


async def test_the_addresses_of_a_server_are_tried_until_one_serves(set_up, nas):
    tried, _ = await set_up('nas', refusing=nas[:1])
    assert [export.address for export in tried] == nas[:2]
    with pytest.raises(VolumeError, match=r'fd00::1: refused; 192\.0\.2\.1: refused; 192\.0\.2\.2: refused'):
        await set_up('nas', refusing=nas)


async def test_a_later_address_does_not_lead_a_tenant_to_localhost(set_up, nas):
    nas.append('127.0.0.1')
    with pytest.raises(VolumeError, match="is the machine's localhost"):
        await set_up('nas', level='baseline', refusing=nas[:-1])


async def test_an_export_that_no_container_uses_is_not_mounted(set_up):
    tried, _ = await set_up('127.0.0.2', is_used=False)
    assert tried == []


@pytest.mark.parametrize('server', ['localhost', '127.9.0.1', '127.1', '0.0.0.0', '::1', '::ffff:127.0.0.1'])
@pytest.mark.parametrize('level', ['baseline', 'restricted', ''])
async def test_a_tenant_mounts_no_export_of_the_machines_localhost(set_up, server, level):
    with pytest.raises(VolumeError, match="is the machine's localhost"):
        await set_up(server, level=level)


@pytest.mark.parametrize('can', [replace(ROOT_AGENT, ids=UserIdMode.RANGE), replace(ROOT_AGENT, isolates_fs=False)])
async def test_a_node_that_cannot_mount_says_what_to_do(set_up, can):
    with pytest.raises(VolumeError, match=r'only an agent that runs as root.*use a hostPath'):
        await set_up('127.0.0.2', can=can)


async def test_a_machine_without_the_mount_helper_names_its_package(set_up, monkeypatch):
    monkeypatch.setattr(mounting, 'find', lambda program: None)
    with pytest.raises(VolumeError, match='Install nfs-common'):
        await set_up('127.0.0.2')


async def test_a_server_that_is_no_host_name_is_refused(set_up):
    with pytest.raises(VolumeError, match='neither an address nor a host name'):
        await set_up('a..b')


async def test_a_simulated_machine_has_one_directory_for_each_export(set_up, tmp_path):
    found = []
    for path in ('/data', '/data', '/../..'):
        tried, volume = await set_up('nas', path=path, can=Capabilities(simulated=True), root=tmp_path / 'machine')
        assert tried == []
        found.append(volume.resolve())
    assert found[0] == found[1] != found[2]
    assert all(path.is_relative_to(tmp_path / 'machine') for path in found)
