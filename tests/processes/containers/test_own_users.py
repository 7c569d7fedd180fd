"""`hostUsers: false`, and a cluster that changes between one user id and a range."""

import asyncio
import os

import pytest

from kcore.meta.gvk import NODES, PERSISTENTVOLUMECLAIMS, SECRETS
from tests.support import subordinate
from tests.support.clusters import new_cluster  # noqa: F401 — fixture
from tests.support.conformance.pods import ended, open_world
from tests.support.containers.fixtures import ORDINARY, Pods
from tests.support.containers.image_volumes import env_files_work, image_volume
from tests.support.containers.isolation import secured
from tests.support.containers.users import check_file_capabilities
from tests.support.hush import hushed
from tests.support.registry.content import Entry
from tests.support.registry.recipes import shell

CLAIM = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}


def mounted(context, **volumes):
    """The fields of a pod that has each volume at /NAME."""
    mounts = [{'name': name, 'mountPath': f'/{name}'} for name in volumes]
    return {
        'volumes': [{'name': name, **source} for name, source in volumes.items()],
        'container': {'volumeMounts': mounts, 'securityContext': context},
    }


async def reports_user_namespaces(pods):
    node = await pods.client.get(NODES, 'node-1')
    return {h['features'].get('userNamespaces', False) for h in node['status']['runtimeHandlers'] if not h['name']}


async def own_users_work(pods):
    """Run a pod with `hostUsers: false` that uses each kind of volume. Returns the first line of its uid_map."""
    await pods.make(PERSISTENTVOLUMECLAIMS, 'own', spec=CLAIM)
    await pods.make(SECRETS, 's', stringData={'k': hushed('s')})
    claim = {'persistentVolumeClaim': {'claimName': 'own'}}
    volumes = mounted(
        {'capabilities': {'add': ['SYS_ADMIN']}},
        claim=claim,
        disk={'emptyDir': {}},
        memory={'emptyDir': {'medium': 'Memory'}},
        secret={'secret': {'secretName': 's', 'defaultMode': 0o400}},
    )
    base, config = shell()
    pods.registry.content.image(pods.namespace, 'owned', [*base, [Entry('owned', uid=101)]], config=config)
    await pods.idle('own', image=f'{pods.registry.address}/{pods.namespace}:owned', hostUsers=False, **volumes)
    script = """set -e
        for f in /claim/f /disk/f /memory/f /dev/shm/f /etc/f; do echo x > $f; chown 7 $f; ls -n $f; done
        ls -dnL /owned /secret/k /etc/hosts /dev /; cat /secret/k > /dev/null; mount -t tmpfs x /home"""
    owners = {words[-1]: words[2] for words in map(str.split, pods.sh('own', script).splitlines())}
    assert owners == {
        **dict.fromkeys(('/claim/f', '/disk/f', '/memory/f', '/dev/shm/f', '/etc/f'), '7'),
        '/owned': '101',
        **dict.fromkeys(('/secret/k', '/etc/hosts', '/dev', '/'), '0'),
    }
    extents = [line.split() for line in pods.sh('own', 'cat /proc/1/uid_map').splitlines()]
    assert sum(int(count) for *_, count in extents) == 65536
    shifted = mounted({}, v={'image': image_volume(pods)[0]['image']})
    assert (await pods.script('ls -n /v/owned', 'image', hostUsers=False, **shifted))[0].split()[2] == '101'
    node = (await pods.running('own'))['spec']['nodeName']
    found = await pods.script('ls -n /claim/f', 'plain', nodeName=node, **mounted({}, claim=claim))
    assert found[0].split()[2] == '7'
    assert await reports_user_namespaces(pods) == {True}
    return extents[0]


@pytest.mark.needs('mount', 'linux-6.12')
async def test_a_pod_gets_ids_of_its_own_under_root_and_a_clear_refusal_with_one_id(pods):
    if pods.single_user or pods.is_traced:
        await pods.create('p', 'true', hostUsers=False)
        await pods.event('FailedCreatePodSandBox', saying='traces' if pods.is_traced else 'uidmap')
        assert await reports_user_namespaces(pods) == {False}
        return
    _, first, _ = await own_users_work(pods)
    script = 'id -u > /dev/stdout; head -1 /proc/self/uid_map; grep -c " /proc/sys " /proc/mounts'
    user, extent, masks = await pods.script(script, hostUsers=False, **secured(runAsUser=5, procMount='Unmasked'))
    assert (user, masks) == ('5', '0')
    assert (int(first) > 0) == (int(extent.split()[1]) not in {0, int(first)}) == (os.geteuid() == 0)
    await pods.create('program', 'true', image='host:/bin/true', hostUsers=False)
    await pods.event('Failed', saying='use a container image')


@pytest.mark.needs('root', 'userns', 'mount')
async def test_a_cluster_keeps_its_kind_of_ids_until_asked_and_its_data_in_both_directions(
    new_cluster,  # noqa: F811
    registry,
    tmp_path,
):
    machine = new_cluster()
    with_range = subordinate.prefix(tmp_path / 'tools')
    claim = {'persistentVolumeClaim': {'claimName': 'data'}}
    volume = mounted({'runAsUser': 999}, v=claim)

    async def start(prefix, *flags):
        machine.prefix = prefix
        said = (
            await asyncio.to_thread(machine.kctl, 'cluster', 'restart', '--data-dir', str(machine.data), *flags)
        ).stderr
        pods.single_user = 'a single user id in each container' in said
        return said

    async def append(word):
        """Add a line, as a database would that insists on owning its private directory."""
        script = f'mkdir -pm 700 /v/db; test -O /v/db && echo {word} >> /v/db/rows; cat /v/db/rows'
        return await pods.script(script, word, **volume)

    machine.prefix = ORDINARY
    machine.settings['KUBELING_IMAGE_SOURCES'] = 'registry'
    machine.printed = machine.up('--stores', '1', '--nodes', '1').stderr
    async with open_world(machine) as world:
        pods = Pods(world, machine, registry)
        await pods.make(PERSISTENTVOLUMECLAIMS, 'data', spec=CLAIM)
        assert await append('a') == ['a']
        for record in machine.data.glob('*/.user-ids'):  # as an earlier release leaves it
            record.unlink()
        assert '--user-ids range' in await start(with_range)
        assert await append('b') == ['a', 'b']

        assert '65536 user ids in each container' in await start(with_range, '--user-ids', 'range')
        assert await append('c') == ['a', 'b', 'c']
        assert 'denied' in (await pods.script('cat /v/db/rows', 'other', **mounted({'runAsUser': 5}, v=claim)))[0]
        await pods.create('large', 'true', **secured(runAsUser=100_000))
        refusal = ended(await pods.phase('large', 'Failed'))['message']
        assert 'user 100000 is outside the range of ids that the container has, 0 to 65536' in refusal
        await check_file_capabilities(pods)
        await env_files_work(pods, {'runAsUser': 5})
        await own_users_work(pods)
        await pods.delete('own')

        assert 'the volumes need a range' in await start(ORDINARY)
        await pods.create('waits', 'true', **volume)
        await pods.until('waits', lambda p: 'install uidmap again' in str(p['status']))
        await start(with_range, '--user-ids', 'single')
        assert await append('d') == ['a', 'b', 'c', 'd']
        assert pods.single_user
