"""The names, addresses and shared directories that a container finds when it starts, and when it starts again."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from knode.pods.steps import names
from tests.support.knode.pods.starting import BARE, PROGRAM


async def test_a_pod_with_its_own_network_has_its_own_host_name(start):
    assert (await start(pod={'hostname': 'own-name'}, own_network=True)).spec.env['HOSTNAME'] == 'own-name'


@pytest.mark.parametrize(('others', 'listed'), [((), None), (('fd00::2',), '127.64.0.2,fd00::2')])
async def test_a_program_gets_a_list_of_its_addresses_only_if_it_has_two(start, others, listed):
    addresses = SimpleNamespace(host_ips=lambda ip: (ip,), addresses_of=lambda ip: (ip, *others))
    assert (await start(image=PROGRAM, node={'addresses': addresses})).spec.env.get('POD_IPS') == listed


@pytest.mark.parametrize('own_network', [False, True])
async def test_only_a_pod_on_the_machines_network_keeps_a_name_server_at_its_localhost(start, own_network):
    files = {'/etc/resolv.conf': 'nameserver 127.0.0.53\nnameserver 192.0.2.53\n'}
    started = await start(
        pod={'dnsPolicy': 'Default'}, files=files, own_network=own_network, node={'dns_relay': '127.96.0.0'}
    )
    assert ('127.0.0.53' in Path(started.mounts['/etc/resolv.conf'].source).read_text()) != own_network


async def test_nscd_is_hidden_read_only_from_each_attempt_of_a_program_and_not_from_an_image(
    start, tmp_path, monkeypatch
):
    daemon = tmp_path / 'nscd'
    daemon.mkdir()
    monkeypatch.setattr(names, 'NSCD', daemon)
    for attempt in range(2):
        assert (await start(image=PROGRAM, attempt=attempt)).mounts[str(daemon)].read_only
    assert str(daemon) not in (await start()).mounts


async def test_the_shared_memory_of_a_pod_is_open_to_all_its_users_and_outlives_an_attempt(start):
    shared = Path((await start()).mounts['/dev/shm'].source)
    assert shared.stat().st_mode & 0o7777 == 0o1777
    (shared / 'segment').touch()
    assert (Path((await start(attempt=1)).mounts['/dev/shm'].source) / 'segment').exists()


async def test_a_program_without_a_seccomp_profile_may_gain_privileges_also_outside_a_sandbox(start):
    assert not (await start(can=BARE, image=PROGRAM)).spec.no_new_privs
