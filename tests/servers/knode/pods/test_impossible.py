"""Pods that their manifest dooms, and similar ones that run, on both kinds of simulated node.

The expected states are those of a kubelet 1.33.4 with containerd 1.6.20 and runc 1.1.5.
"""

import asyncio

from kcore.meta.gvk import CONFIGMAPS, PODS
from kcore.meta.objects import name_of
from tests.support.knode.fleet.simulator import with_fleet
from tests.support.testing import objects

VOLUMES = {
    'listed': {'configMap': {'name': 'm', 'items': [{'key': 'a', 'path': 'd/a'}, {'key': 'a', 'path': 'b'}]}},
    'whole': {'configMap': {'name': 'm'}},
    'other': {'configMap': {'name': 'm'}},
    'empty': {'emptyDir': {}},
    'host': {'hostPath': {'path': '/tmp/file', 'type': 'FileOrCreate'}},
    'spare': {'emptyDir': {}},
}


def mounting(*texts, **container):
    """The fields of a container and of its pod for mounts of the form `VOLUME:PATH`, with `:ro` or `:SUBPATH`."""
    mounts = []
    for text in texts:
        name, path, *options = text.split(':')
        mount = {'name': name, 'mountPath': path}
        for option in options:
            mount |= {'readOnly': True} if option == 'ro' else {'subPath': option}
        mounts.append(mount)
    volumes = [{'name': name, **source} for name, source in VOLUMES.items()]
    return {'volumeMounts': mounts, **container}, {'volumes': volumes}


def after_writer(container, spec):
    writer = {'name': 'i', 'image': 'i', 'volumeMounts': [{'name': 'empty', 'mountPath': '/w'}]}
    return container, {**spec, 'initContainers': [writer]}


def memory(amount):
    return {'resources': {'limits': {'memory': amount}}}, {}


WEB = {'httpGet': {'port': 'web'}}
CASES = {
    'readiness-port': ('unready', {'readinessProbe': WEB}, {}),
    'startup-port': ('unready', {'startupProbe': WEB}, {}),
    'liveness-port': ('ready', {'livenessProbe': WEB}, {}),
    'known-port': ('ready', {'readinessProbe': WEB, 'ports': [{'name': 'web', 'containerPort': 80}]}, {}),
    'hook-port': ('Error', {'lifecycle': {'postStart': WEB}}, {}),
    'tcp-hook': ('Error', {'lifecycle': {'postStart': {'tcpSocket': {'port': 80}}}}, {}),
    'millibytes': ('ContainerCreating', *memory('128m')),
    'little-memory': ('StartError', *memory('1Mi')),
    'host-file-in-map': ('StartError', *mounting('whole:/m', 'host:/m/x')),
    'enough-memory': ('ready', *memory('4Mi')),
    'long-name': ('ContainerCreating', {}, {'setHostnameAsFQDN': True, 'hostname': 'h' * 40, 'subdomain': 's'}),
    'group-of-pod': ('ContainerCreating', {}, {'securityContext': {'runAsGroup': 5}}),
    'group-of-container': ('ready', {'securityContext': {'runAsGroup': 5}}, {}),
    'sysctl': (
        'ContainerCreating',
        {},
        {'securityContext': {'sysctls': [{'name': 'net.ipv4.tcp_syncookies', 'value': 'yes'}]}},
    ),
    'root': ('CreateContainerConfigError', {'securityContext': {'runAsUser': 0, 'runAsNonRoot': True}}, {}),
    'empty-command': ('StartError', {'command': ['']}, {}),
    'relative-directory': ('StartError', {'workingDir': 'tmp'}, {}),
    'missing-directory': ('StartError', *mounting('listed:/m', workingDir='/m/x')),
    'present-directory': ('ready', *mounting('listed:/m', workingDir='/m/d')),
    'at-root': ('StartError', *mounting('empty:/')),
    'at-proc': ('StartError', *mounting('empty:/proc')),
    'in-proc': ('StartError', *mounting('empty:/proc/x')),
    'in-sys': ('StartError', *mounting('empty:/sys/x')),
    'below-file': ('StartError', *mounting('listed:/m:b', 'empty:/m/x')),
    'at-etc': ('StartError', *mounting('listed:/etc')),
    'writable-etc': ('ready', *mounting('empty:/etc')),
    'file-in-map': ('StartError', *mounting('whole:/m', 'listed:/m/extra:b')),
    'directory-in-map': ('ready', *mounting('whole:/m', 'listed:/m/extra:d')),
    'missing-key-in-map': ('ready', *mounting('whole:/m', 'other:/m/extra:nope')),
    'own-key-in-map': ('ready', *mounting('listed:/m', 'listed:/m/b:b')),
    'in-part-of-map': ('StartError', *mounting('listed:/m:d', 'empty:/m/x')),
    'on-file-in-part-of-map': ('ready', *mounting('listed:/m:d', 'whole:/m/a:a')),
    'in-read-only': ('StartError', *mounting('empty:/m:ro', 'spare:/m/x')),
    'in-written-read-only': ('ready', *after_writer(*mounting('empty:/m:ro', 'spare:/m/x'))),
    'own-part-in-read-only': ('ready', *mounting('empty:/m:ro', 'empty:/m/x:x')),
    'token-in-read-only': ('StartError', *mounting('empty:/var/run:ro')),
    'token-in-map': ('ready', *mounting('whole:/var/run/secrets')),
    'message-in-map': ('StartError', *mounting('listed:/m', terminationMessagePath='/m/t')),
    'message-on-directory': ('StartError', *mounting('empty:/m', terminationMessagePath='/m')),
}
"""Each pod's final state, with the fields of its container and its spec."""
WITH_OBJECTS = {
    'key-in-map': ('StartError', *mounting('whole:/m', 'other:/m/extra:a')),
    'whole-at-etc': ('StartError', *mounting('whole:/etc')),
    'nul': ('StartError', {'envFrom': [{'configMapRef': {'name': 'm'}}]}, {}),
}
"""The cases that only a node can decide which mounts ConfigMaps and sets variables."""


def pods_of(cases):
    for name, (_, container, spec) in cases.items():
        containers = [{'name': 'c', 'image': 'i', **container}]
        yield objects.pod(name, {'containers': containers, 'restartPolicy': 'Never', **spec})


def state_of(pod):
    [shown] = pod['status']['containerStatuses']
    [state] = shown['state'].values()
    return state.get('reason') or ('ready' if shown['ready'] else 'unready')


async def test_the_pods_of_a_test_cluster_end_as_on_kubernetes(cluster):
    cases = CASES | WITH_OBJECTS
    await cluster.apply(objects.obj('ConfigMap', 'm', data={'a': 'x\0y'}))
    await cluster.apply(list(pods_of(cases)))
    await cluster.clock.advance(45)
    found = {name: state_of(await cluster.get(f'pod/{name}')) for name in cases}
    assert found == {name: case[0] for name, case in cases.items()}


@with_fleet()
async def test_the_pods_of_simulated_nodes_end_as_on_kubernetes_and_can_be_deleted(fleet):
    await fleet.api.create(CONFIGMAPS, {'metadata': {'name': 'm', 'namespace': 'default'}, 'data': {'a': 'x\0y'}})
    for pod in pods_of(CASES | WITH_OBJECTS):
        pod['metadata']['namespace'] = 'default'
        pod['spec']['nodeName'] = 'simulated-1'
        await fleet.api.create(PODS, pod)
    await asyncio.sleep(45)
    found = {name_of(pod): state_of(pod) for pod in (await fleet.pods()).values()}
    assert found == {name: case[0] for name, case in CASES.items()} | dict.fromkeys(WITH_OBJECTS, 'ready')
    for name in found:
        await fleet.api.delete(PODS, name, 'default')
    assert await fleet.shown(5) == {}
