"""Checks of `image` volumes and of variables from files, which hold for every kind of user."""

from tests.support.containers.volumes import mounted
from tests.support.registry.content import Entry, directory, link

LAYERS = [
    [Entry('gone', b'x'), directory('d'), Entry('d/low', b'low\n'), Entry('owned', uid=101)],
    [
        Entry('.wh.gone'),
        Entry('d/top', b'top\n'),
        link('inside', '/d'),
        Entry('run', b'#!/bin/sh\necho ran', mode=0o755),
    ],
]


def image_volume(pods, layers=LAYERS, **more):
    pods.registry.content.image(pods.namespace, 'data', layers)
    return [{'name': 'v', 'image': {'reference': f'{pods.registry.address}/{pods.namespace}:data', **more}}]


async def env_files_work(pods, context):
    """Run a pod whose init container, with this security context, writes private files to disk and to memory."""
    volumes = [{'name': 'disk', 'emptyDir': {}}, {'name': 'memory', 'emptyDir': {'medium': 'Memory'}}]
    script = """umask 077; for v in disk memory; do echo "K='from $v'" > /$v/env; done"""
    init = mounted(('disk', '/disk'), ('memory', '/memory'), name='i', command=['sh', '-c', script])
    init |= {'image': pods.registry.image('shell'), 'securityContext': context}
    refs = {v['name']: {'fileKeyRef': {'volumeName': v['name'], 'path': 'env', 'key': 'K'}} for v in volumes}
    env = [{'name': name, 'valueFrom': ref} for name, ref in refs.items()]
    spec = {'volumes': volumes, 'initContainers': [init], 'hostnameOverride': 'a.example.org'}
    found = await pods.script('echo "$disk, $memory"; uname -n', 'env', container={'env': env}, **spec)
    assert found == ['from disk, from memory', 'a.example.org']
