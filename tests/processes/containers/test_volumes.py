"""Volumes inside other volumes, propagation inside a pod, and the host paths of a node that shares its machine."""

import os
import re

import pytest

from kcore.meta.gvk import CONFIGMAPS, SECRETS
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, ended, first, says
from tests.support.containers.isolation import built
from tests.support.containers.loop_devices import CLAIMED, claim
from tests.support.containers.nodes import NODE
from tests.support.containers.volumes import host_paths, mounted
from tests.support.hush import hushed
from tests.support.registry.content import link


@pytest.mark.parametrize('image', ['shell', 'host:/bin/sh'])
async def test_volumes_inside_read_only_volumes_are_mounted_and_stay_over_updates(pods, image):
    await pods.make(CONFIGMAPS, 'conf', data={'main': 'one\n', 'other': 'hidden\n'})
    await pods.make(SECRETS, 'tls', stringData={'key': hushed('inner\n')})
    items = [{'key': 'main', 'path': 'main'}, {'key': 'main', 'path': 'd/site'}, {'key': 'other', 'path': 'other'}]
    volumes = [
        {'name': 'conf', 'configMap': {'name': 'conf', 'items': items}},
        {'name': 'tls', 'secret': {'secretName': 'tls'}},
        {'name': 'all', 'projected': {'sources': [{'configMap': {'name': 'conf'}}]}},
    ]
    container = mounted(('all', '/conf/tls/all'), ('tls', '/conf/tls/'), ('tls', '/conf/other'), ('conf', '/conf'))
    await pods.idle(image=image, volumes=volumes, container=container)
    listed = pods.sh('p', 'ls -ld /conf /conf/tls').splitlines()
    assert [line[:10] for line in listed] == ['drwxrwxrwx', 'drwxrwxrwt']
    script = 'exec 2>&1; cd /conf; cat main d/site tls/all/main tls/key other/key'
    script += '; for d in . d tls tls/all; do touch $d/x 2>&- && echo $d is writable; done; true'
    assert pods.sh('p', script).split() == ['one'] * 3 + [hushed('inner')] * 2
    await pods.client.patch(CONFIGMAPS, 'conf', {'data': {'main': 'two\n'}}, pods.namespace)
    found = await until(lambda: pods.sh('p', script).split(), lambda lines: 'one' not in lines, **PATIENTLY)
    assert found == ['two'] * 3 + [hushed('inner')] * 2


async def test_a_file_cannot_be_mounted_in_a_config_map(pods):
    await pods.make(CONFIGMAPS, 'conf', data={'key': 'one'})
    volumes = [{'name': name, 'configMap': {'name': 'conf'}} for name in ('outer', 'inner')]
    container = mounted(('outer', '/m'), ('inner', '/m/extra', {'subPath': 'key'}))
    await pods.create('p', 'true', volumes=volumes, container=container)
    assert '"/m/extra": not a directory' in ended(await pods.phase('p', 'Failed'))['message']


async def test_a_link_of_the_image_leads_to_no_mount_point_in_a_secret(pods):
    """This is what happens to the token with a Secret at /run/secrets, if /var/run links to /run."""
    volumes = [{'name': 's', 'secret': {'secretName': 's', 'optional': True}}, {'name': 'empty', 'emptyDir': {}}]
    container = mounted(('s', '/etc/secrets'), ('empty', '/linked/secrets/a/token'))
    await pods.create('p', 'true', image=built(pods, [link('linked', '/etc')]), volumes=volumes, container=container)
    assert 'read-only file system' in ended(await pods.phase('p', 'Failed'))['message']


async def test_no_mount_point_is_made_in_a_read_only_host_path(pods):
    folder = pods.host_path()
    volumes = [{'name': 'host', 'hostPath': {'path': folder}}, {'name': 'empty', 'emptyDir': {}}]
    container = mounted(('host', '/host', {'readOnly': True}), ('empty', '/host/new'))
    await pods.create('p', 'true', volumes=volumes, container=container)
    assert re.search('/host/new"?: read-only file system', ended(await pods.phase('p', 'Failed'))['message'])
    assert not os.listdir(folder)


async def test_a_log_shipper_finds_the_logs_of_its_node_beside_those_of_the_machine(loopback_pods):
    pods = loopback_pods
    await pods.create('app', 'sh', '-c', 'echo hello; trap exit TERM; sleep 600 & wait')
    pod = await pods.running('app')
    await says(pods, 'app', 'hello')
    machine = sorted({*os.listdir('/var/log')})
    folder = f'{pods.namespace}_app_{pod["metadata"]["uid"]}'
    link = f'app_{pods.namespace}_c-{first(pod)["containerID"].rpartition("/")[2]}.log'
    await pods.idle(
        nodeName=pod['spec']['nodeName'],
        volumes=host_paths(all='/var/log/', pods=('/var/log/pods', 'Directory'), links='/var/log/containers'),
        container=mounted(
            ('all', '/var/log', {'readOnly': True}),
            ('pods', '/pods'),
            ('links', '/links'),
            ('all', '/sub', {'subPath': 'pods'}),
        ),
    )
    found = pods.sh('p', f'cat /var/log/containers/{link} /links/{link} /pods/{folder}/c/0.log /sub/{folder}/c/0.log')
    assert [line.partition(' ')[2] for line in found.splitlines()] == ['stdout F hello'] * 4
    assert pods.sh('p', f'readlink /links/{link}') == f'/var/log/pods/{folder}/c/0.log'
    assert set(pods.sh('p', 'ls -A /var/log').splitlines()) >= {n for n in machine if os.path.isfile(f'/var/log/{n}')}
    assert pods.sh('p', 'for d in /pods /sub /var/log/pods; do touch $d/x 2>&- && echo $d; done; true') == ''
    await pods.delete('app')
    await until(
        lambda: pods.sh('p', 'ls /pods /links'),
        lambda names: f'{pods.namespace}_app' not in names and link not in names,
    )
    assert sorted(os.listdir('/var/log')) == machine


async def test_a_host_path_that_cannot_be_created_gets_advice_or_is_empty_for_a_reader(loopback_pods):
    pods = loopback_pods
    volumes = host_paths(v='/sys/new')
    assert await pods.script('ls -A /v', volumes=volumes, container=mounted(('v', '/v', {'readOnly': True}))) == []
    await pods.create('q', 'true', volumes=volumes, container=mounted(('v', '/v')))
    assert '--pod-network private' in await pods.event('FailedMount', saying='/sys/new: ')


async def test_a_bidirectional_mount_of_the_machine_is_refused_with_advice(loopback_pods, tmp_path):
    pods = loopback_pods
    container = mounted(('v', '/v', {'mountPropagation': 'Bidirectional'}), securityContext={'privileged': True})
    await pods.create('p', 'true', volumes=host_paths(v=str(tmp_path)), container=container)
    await pods.event('Failed', saying='--pod-network private')


@pytest.mark.needs('mount')
async def test_a_sidecars_mount_in_an_empty_dir_reaches_the_containers_that_ask_for_it(pods):
    def container(name, propagation):
        mounts = mounted(('v', '/v', {'mountPropagation': propagation}), securityContext={'privileged': True})
        return {'name': name, 'image': pods.registry.image('shell'), 'command': ['sleep', '600'], **mounts}

    containers = [container('a', 'Bidirectional'), container('b', 'HostToContainer'), container('c', 'None')]
    await pods.idle(containers=containers, volumes=[{'name': 'v', 'emptyDir': {}}])
    for name in 'ab':
        pods.sh('p', f'mkdir /v/{name}; mount -t tmpfs x /v/{name}; touch /v/{name}/of-{name}', '-c', name)
    assert [pods.sh('p', 'ls /v/*/* 2>&- || true', '-c', name).split() for name in 'abc'] == [
        ['/v/a/of-a'],
        ['/v/a/of-a', '/v/b/of-b'],
        [],
    ]


async def test_a_container_has_the_group_of_its_persistent_volume_also_after_a_restart_of_the_agent(pods):
    await claim(pods, 'Filesystem', annotations={'pv.beta.kubernetes.io/gid': '777'}, local={'path': pods.host_path()})
    script = 'id -G; until rm /v/stop 2>&-; do sleep 0.1; done'
    more = {'securityContext': {'supplementalGroups': [5]}, 'restartPolicy': 'Always'}
    await pods.create('p', 'sh', '-c', script, container=mounted(('v', '/v')), **more, **CLAIMED)
    await pods.ready('p')
    assert {'5', '777'} <= set((await says(pods, 'p', '\n')).split())
    pods.machine.kill(NODE)
    await until(
        lambda: pods.machine.kubectl('-n', pods.namespace, 'logs', 'p', check=False).returncode == 0, **PATIENTLY
    )
    pods.sh('p', 'touch /v/stop')
    await pods.until('p', lambda pod: first(pod)['restartCount'] and 'running' in first(pod)['state'])
    assert '777' in (await says(pods, 'p', '\n')).split()
