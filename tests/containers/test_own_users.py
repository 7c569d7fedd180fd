"""`hostUsers: false`, and a cluster that changes between one user id and a range."""

from __future__ import annotations

import os

import pytest

from kcore.meta.gvk import NODES, PERSISTENTVOLUMECLAIMS, SECRETS
from tests.containers.test_isolation import secured
from tests.hush import hushed
from tests.registry.content import Entry
from tests.registry.recipes import shell

pytestmark = pytest.mark.e2e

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
        {'capabilities': {'add': ['SYS_ADMIN']}}, claim=claim, disk={'emptyDir': {}},
        memory={'emptyDir': {'medium': 'Memory'}}, secret={'secret': {'secretName': 's', 'defaultMode': 0o400}},
    )  # fmt: skip
    base, config = shell()
    pods.registry.content.image(pods.namespace, 'owned', [*base, [Entry('owned', uid=101)]], config=config)
    await pods.idle('own', image=f'{pods.registry.address}/{pods.namespace}:owned', hostUsers=False, **volumes)
    script = """set -e
        for f in /claim/f /disk/f /memory/f /dev/shm/f /etc/f; do echo x > $f; chown 7 $f; ls -n $f; done
        ls -dnL /owned /secret/k /etc/hosts /dev /; cat /secret/k > /dev/null; mount -t tmpfs x /home"""
    owners = {words[-1]: words[2] for words in map(str.split, pods.sh('own', script).splitlines())}
    assert owners == {
        **dict.fromkeys(('/claim/f', '/disk/f', '/memory/f', '/dev/shm/f', '/etc/f'), '7'), '/owned': '101',
        **dict.fromkeys(('/secret/k', '/etc/hosts', '/dev', '/'), '0'),
    }  # fmt: skip
    extents = [line.split() for line in pods.sh('own', 'cat /proc/1/uid_map').splitlines()]
    assert sum(int(count) for *_, count in extents) == 65536
    node = (await pods.running('own'))['spec']['nodeName']
    found = await pods.script('ls -n /claim/f', 'plain', nodeName=node, **mounted({}, claim=claim))
    assert found[0].split()[2] == '7'
    assert await reports_user_namespaces(pods) == {True}
    return extents[0]


@pytest.mark.needs('mount', 'linux-6.12')
async def test_a_pod_gets_ids_of_its_own_under_root_and_a_clear_refusal_with_one_id(pods):
    if pods.single_user:
        await pods.create('p', 'true', hostUsers=False)
        assert 'uidmap' in await pods.event('FailedCreatePodSandBox')
        assert await reports_user_namespaces(pods) == {False}
        return
    _, first, _ = await own_users_work(pods)
    script = 'id -u > /dev/stdout; head -1 /proc/self/uid_map; grep -c " /proc/sys " /proc/mounts'
    user, extent, masks = await pods.script(script, hostUsers=False, **secured(runAsUser=5, procMount='Unmasked'))
    assert (user, masks) == ('5', '0')
    assert (int(first) > 0) == (int(extent.split()[1]) not in {0, int(first)}) == (os.geteuid() == 0)
    await pods.create('program', 'true', image='host:/bin/true', hostUsers=False)
    assert 'use a container image' in await pods.event('Failed')
