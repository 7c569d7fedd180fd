"""Races with the timers of the kubelet and kube-proxy."""

import asyncio
import contextlib
import random
import time

from kcore.contracts.simulation import SCRIPT_PREFIX
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, PODS, SECRETS, SERVICES, Resource
from kcore.meta.objects import Obj, get_path, is_pod_finished, is_pod_ready, status_of
from tests.twin.races.attempt import Attempt, Race
from tests.twin.races.control_plane import ADMISSION, NEW_SECRETS

WEBHOOKS = Resource(ADMISSION, 'v1', 'validatingwebhookconfigurations', 'ValidatingWebhookConfiguration', False)
MOUNT = {'volumeMounts': [{'name': 'data', 'mountPath': '/data'}]}
PORT = 8443
NOTE_TIME = 'cat /proc/uptime >/dev/termination-log'
"""Leaves the time in a container's status, whose own times have only whole seconds."""


def _last(pod: Obj, key: str = 'containerStatuses') -> Obj:
    return status_of(pod).get(key, [{}])[-1]


def _has_exited(pod: Obj) -> object:
    return get_path(_last(pod), 'state.terminated')


def _noted_time(status: Obj) -> float:
    return float(status['state']['terminated']['message'].split()[0])


async def mounted_change(a: Attempt) -> float:
    """From the change of a ConfigMap until a pod has seen it."""
    await a.create(CONFIGMAPS, {})
    container = a.container('until [ -e /data/new ]; do sleep 1; done') | MOUNT
    volumes = [{'name': 'data', 'configMap': {'name': a.name}}]
    await a.create(PODS, {'spec': {'containers': [container], 'volumes': volumes, 'restartPolicy': 'Never'}})
    await a.require(a.shows(PODS, is_pod_ready))
    await asyncio.sleep(5)
    await a.client.patch(CONFIGMAPS, a.name, {'data': {'new': ''}}, a.name)
    return await a.time(a.shows(PODS, _has_exited))


async def missing_volume(a: Attempt) -> float:
    """From the creation of a Secret until a pod runs that has waited 40 s for it."""
    volumes = [{'name': 'data', 'secret': {'secretName': a.name}}]
    await a.create(PODS, {'spec': {'containers': [a.container() | MOUNT], 'volumes': volumes}})
    await asyncio.sleep(40)
    await a.create(SECRETS, {})
    return await a.time(a.shows(PODS, is_pod_ready))


async def restart(a: Attempt) -> float:
    """From the second restart of a crashing container until the third. The back-off is 20 s."""
    script = {f'{SCRIPT_PREFIX}run-for': '0s', f'{SCRIPT_PREFIX}exit-code': '1'}
    await a.create(PODS, {'metadata': {'annotations': script}, 'spec': {'containers': [a.container('exit 1')]}})
    await a.require(a.shows(PODS, lambda pod: _last(pod).get('restartCount') == 2))
    return await a.time(a.shows(PODS, lambda pod: _last(pod).get('restartCount') == 3))


async def next_container(a: Attempt) -> float:
    """From the end of the second init container until the main one runs."""
    first, second, main = (a.container(NOTE_TIME, name) for name in ('first', 'second', 'main'))
    await a.create(PODS, {'spec': {'initContainers': [first, second], 'containers': [main], 'restartPolicy': 'Never'}})
    await a.require(a.shows(PODS, _has_exited))
    pod = await a.get(PODS)
    return _noted_time(_last(pod)) - _noted_time(_last(pod, 'initContainerStatuses'))


async def address(a: Attempt) -> float:
    """From the creation of a pod until its status has an address."""
    await a.create(PODS, {'spec': {'containers': [a.container()]}})
    return await a.time(a.shows(PODS, lambda pod: status_of(pod).get('podIP')))


async def _run_to_exit(a: Attempt) -> None:
    run_s = round(random.Random(a.name).uniform(2, 3), 2)
    spec = {'containers': [a.container(f'sleep {run_s}; {NOTE_TIME}')], 'restartPolicy': 'Never'}
    await a.create(PODS, {'metadata': {'annotations': {f'{SCRIPT_PREFIX}run-for': f'{run_s}s'}}, 'spec': spec})
    await a.require(a.shows(PODS, is_pod_ready))
    await a.require(a.shows(PODS, _has_exited))


async def exit_report(a: Attempt) -> float:
    """From a container's exit until the status shows it."""
    await _run_to_exit(a)
    return time.clock_gettime(time.CLOCK_BOOTTIME) - _noted_time(_last(await a.get(PODS)))


async def terminal_phase(a: Attempt) -> float:
    """From the report of the last exit until the pod's phase is terminal."""
    await _run_to_exit(a)
    return await a.time(a.shows(PODS, is_pod_finished))


async def resize(a: Attempt) -> float:
    """From the request of a resize until the container's status has the new limit."""
    container = a.container() | {'resources': {'requests': {'cpu': '10m'}, 'limits': {'cpu': '100m'}}}
    await a.create(PODS, {'spec': {'containers': [container]}})
    await a.require(a.shows(PODS, is_pod_ready))
    await asyncio.sleep(2 + random.Random(a.name).random())  # out of step with the relist that has shown the start
    change = [{'op': 'replace', 'path': '/spec/containers/0/resources/limits/cpu', 'value': '200m'}]
    await a.client.patch(PODS, a.name, change, a.name, subresource='resize', kind='json')
    return await a.time(a.shows(PODS, lambda pod: get_path(_last(pod), 'resources.limits.cpu') == '200m'))


async def first_probe(a: Attempt) -> float:
    """From a container's start until it is ready, with an initial delay of 4 s and a period of 10 s."""
    probe = {'exec': {'command': ['/bin/true']}, 'initialDelaySeconds': 4, 'periodSeconds': 10}
    await a.create(PODS, {'spec': {'containers': [a.container() | {'readinessProbe': probe}]}})
    await a.require(a.has(PODS, 'status.phase', 'Running'))
    return await a.time(a.shows(PODS, is_pod_ready))


def _server(a: Attempt) -> Obj:
    """The spec of a pod that answers each connection with one line. Its first probe passes."""
    container = a.container(f'trap exit TERM; nc -ll -p {PORT} -e /bin/echo hello & wait')
    return {'containers': [container | {'readinessProbe': {'tcpSocket': {'port': PORT}}}]}


async def service(a: Attempt) -> float:
    """From a pod's readiness until its Service's node port leads to it."""
    made = await a.create(SERVICES, {'spec': {'type': 'NodePort', 'selector': a.labels, 'ports': [{'port': PORT}]}})
    await a.create(PODS, {'spec': _server(a)})
    await a.require(a.shows(PODS, is_pod_ready))
    node = status_of(await a.get(PODS))['hostIP']

    async def answers() -> bytes:
        try:
            async with asyncio.timeout(0.5):
                reader, writer = await asyncio.open_connection(node, made['spec']['ports'][0]['nodePort'])
                with contextlib.closing(writer):
                    return await reader.readline()
        except OSError:
            return b''

    return await a.time(answers)


async def webhook(a: Attempt) -> float:
    """From the end of a rollout until the API server reaches its pod as a webhook."""
    await a.create(SERVICES, {'spec': {'selector': a.labels, 'ports': [{'port': 443, 'targetPort': PORT}]}})
    hook = {
        'name': 'race.example.com',
        'clientConfig': {'service': {'name': a.name, 'namespace': a.name}},
        'rules': NEW_SECRETS,
        'namespaceSelector': {'matchLabels': a.labels},
        'sideEffects': 'None',
        'admissionReviewVersions': ['v1'],
    }
    await a.create(WEBHOOKS, {'webhooks': [hook]})
    await a.create(DEPLOYMENTS, a.workload(1, _server(a)))
    await a.require(a.has(DEPLOYMENTS, 'status.availableReplicas', 1))

    async def is_reached() -> bool:
        text = await a.refusal()  # the pod speaks no TLS, so a call that reaches it fails too, with other words
        return 'connection refused' not in text and 'no endpoints' not in text

    return await a.time(is_reached)


RACES = (
    Race(mounted_change, 10, needs_programs=True),
    Race(missing_volume, 15),
    Race(restart, 22),
    Race(next_container, 0.5, needs_programs=True, round=1),
    Race(address, 0.4, round=1),
    Race(exit_report, 0.25, needs_programs=True, round=1),
    Race(terminal_phase, 0.5, round=1),
    Race(resize, 0.25, round=1),
    Race(first_probe, 6),
    Race(service, 0.2, needs_programs=True),
    Race(webhook, 0.2, needs_programs=True, round=1),
)
