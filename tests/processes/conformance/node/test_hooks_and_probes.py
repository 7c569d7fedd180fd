"""Upstream's conformance tests of the node: lifecycle hooks and probes."""

import asyncio
from contextlib import aclosing
from pathlib import Path

import aiohttp
import pytest

from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from kcore.meta.times import parse_time
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, WITHIN_S, World, condition, first, says
from tests.support.conformance.scenarios import together

conformance = pytest.mark.conformance


def sharing(directory: Path, **container: object) -> Obj:
    """The part of a pod's spec by which its container sees a directory of the test."""
    mounts = [{'name': 'shared', 'mountPath': str(directory)}]
    volumes = [{'name': 'shared', 'hostPath': {'path': str(directory)}}]
    return {'volumes': volumes, 'container': {**container, 'volumeMounts': mounts}}


LISTENER = {'image': 'agnhost', 'args': ['netexec', '--http-port=8080']}
HOOKS = '[sig-node] Container Lifecycle Hook when create a pod with lifecycle hook should execute '


@pytest.mark.parametrize(
    ('when', 'how'),
    [
        pytest.param(w, h, marks=conformance(f'{HOOKS}{w.lower()} {h} hook properly [NodeConformance] [Conformance]'))
        for w in ('postStart', 'preStop')
        for h in ('exec', 'http')
    ],
)
@pytest.mark.needs('userns')
@together
async def test_lifecycle_hooks_run(world: World, when: str, how: str, tmp_path: Path) -> None:
    await world.create('listener', container=LISTENER)
    address = (await world.running('listener'))['status']['podIP']
    await until_serves(f'http://{address}:8080/')
    told = tmp_path / 'told'
    hook: Obj = {'exec': {'command': ['sh', '-c', f'echo yes > {told}']}}
    if how == 'http':
        hook = {'httpGet': {'host': address, 'port': 8080, 'path': f'/echo?msg={when}'}}
    await world.create(
        'p', 'sleep', '1000', terminationGracePeriodSeconds=15, **sharing(tmp_path, lifecycle={when: hook})
    )
    await world.running('p')
    if when == 'preStop':
        assert not told.exists()
        await world.delete('p')
    if how == 'exec':
        await until(told.exists, **PATIENTLY)
    else:
        await says(world, 'listener', f'msg={when}')


@conformance('[sig-node] PreStop should call prestop when killing a pod [Conformance]')
@pytest.mark.needs('userns')
@together
async def test_prestop_comes_before_the_signal(world: World, tmp_path: Path) -> None:
    order = tmp_path / 'order'
    script = f'trap "echo signal >> {order}; exit 0" TERM; echo trapped; sleep 1000 & wait'
    hook = {'preStop': {'exec': {'command': ['sh', '-c', f'echo hook >> {order}']}}}
    await world.create('p', 'sh', '-c', script, terminationGracePeriodSeconds=20, **sharing(tmp_path, lifecycle=hook))
    await world.running('p')
    await says(world, 'p', 'trapped')
    await world.delete('p')
    assert order.read_text() == 'hook\nsignal\n'


async def until_serves(url: str) -> None:
    async with asyncio.timeout(WITHIN_S), aiohttp.ClientSession() as http:
        while True:
            try:
                async with http.get(url):
                    return
            except aiohttp.ClientError:
                await asyncio.sleep(0.05)


QUICK = {'periodSeconds': 1, 'failureThreshold': 1, 'timeoutSeconds': 5}
PROBING = '[sig-node] Probing container '
LIVE: dict[str, tuple[Obj, list[str], Obj]] = {
    'exec "cat /tmp/health"': (
        {'exec': {'command': ['cat', 'pulse']}},
        ['sh', '-c', 'touch pulse; sleep {s}; rm pulse; sleep 1000'],
        {},
    ),
    '/healthz http': ({'httpGet': {'path': '/healthz', 'port': 8080}}, [], {'image': 'agnhost', 'args': ['{http}']}),
    'GRPC': (
        {'grpc': {'port': 5000}},
        [],
        {'image': 'agnhost', 'args': ['grpc-health-checking', '--delay-unhealthy-sec={grpc}']},
    ),
    'tcp:8080': ({'tcpSocket': {'port': 8080}}, [], {'image': 'agnhost', 'args': ['netexec', '--http-port=8080']}),
}


def live(kind: str, *, fails: bool) -> Obj:
    probe, command, rest = LIVE[kind]
    words = {
        '{s}': '2' if fails else '1000',
        '{grpc}': '3' if fails else '-1',
        '{http}': 'liveness' if fails else 'netexec',
    }

    def fill(text: str) -> str:
        for k, v in words.items():
            text = text.replace(k, v)
        return text

    container: Obj = {
        'livenessProbe': {**probe, **QUICK, 'initialDelaySeconds': 1, 'failureThreshold': 3 if not fails else 1},
        **rest,
    }
    if not fails:  # a busy machine may take longer to start the program than three probes do
        container['startupProbe'] = {**probe, **QUICK, 'failureThreshold': int(WITHIN_S)}
    if command:
        container['command'] = [fill(a) for a in command]
    if rest:
        container['args'] = [fill(a) for a in rest['args']]
    return container


@pytest.mark.parametrize(
    'kind',
    [
        pytest.param(
            '/healthz http',
            marks=conformance(
                PROBING + 'should be restarted with a /healthz http liveness probe [NodeConformance] [Conformance]'
            ),
        ),
        pytest.param(
            'GRPC',
            marks=conformance(
                PROBING + 'should be restarted with a GRPC liveness probe [NodeConformance] [Conformance]'
            ),
        ),
        pytest.param(
            'exec "cat /tmp/health"',
            marks=conformance(
                PROBING
                + 'should be restarted with a exec "cat /tmp/health" liveness probe [NodeConformance] [Conformance]'
            ),
        ),
    ],
)
@pytest.mark.needs('userns')
@together
async def test_a_failed_liveness_probe_restarts_the_container(world: World, kind: str) -> None:
    await world.create('p', container=live(kind, fails=True), restartPolicy='Always')
    pod = await world.until('p', lambda p: first(p).get('restartCount', 0) >= 1)
    assert first(pod)['lastState']['terminated']['exitCode'] != 0 or kind != 'exec "cat /tmp/health"'


@pytest.mark.parametrize(
    'kind',
    [
        pytest.param(
            kind,
            marks=conformance(
                f'{PROBING}should *not* be restarted with a {kind} liveness probe [NodeConformance] [Conformance]'
            ),
        )
        for kind in LIVE
    ],
)
@pytest.mark.needs('userns')
@together
async def test_a_passing_liveness_probe_restarts_nothing(world: World, kind: str) -> None:
    await world.create('p', container=live(kind, fails=False), restartPolicy='Always')
    await world.until('p', lambda p: first(p).get('started'))
    # A second container of the same kind that is condemned after the first proves that time enough has passed.
    condemned = {'exec': {'command': ['false']}, **QUICK, 'initialDelaySeconds': 4}
    await world.create('q', 'sleep', '1000', container={'livenessProbe': condemned}, restartPolicy='Always')
    await world.until('q', lambda p: first(p).get('restartCount', 0) >= 1)
    assert first(await world.client.get(PODS, 'p', world.namespace))['restartCount'] == 0


@conformance(PROBING + 'should have monotonically increasing restart count [NodeConformance] [Conformance]')
@together
async def test_the_restart_count_only_increases(world: World) -> None:
    await world.create(
        'p',
        'sleep',
        '1000',
        container={'livenessProbe': {'exec': {'command': ['false']}, **QUICK}},
        restartPolicy='Always',
    )
    counts = [0]
    async with asyncio.timeout(WITHIN_S), aclosing(world.states('p')) as states:
        async for pod in states:
            counts.append(first(pod).get('restartCount', 0))
            assert counts[-1] >= counts[-2]
            if counts[-1] >= 2:
                return


@conformance(
    PROBING
    + 'with readiness probe should not be ready before initial delay and never restart [NodeConformance] [Conformance]'
)
@together
async def test_a_container_is_not_ready_before_its_delay(world: World) -> None:
    probe = {'exec': {'command': ['true']}, 'initialDelaySeconds': 3, **QUICK}
    await world.create('p', 'sleep', '1000', container={'readinessProbe': probe}, restartPolicy='Always')
    pod = await world.until('p', lambda p: condition(p, 'Ready') == 'True')
    since = next(c for c in pod['status']['conditions'] if c['type'] == 'Ready')['lastTransitionTime']
    started = first(pod)['state']['running']['startedAt']
    assert (parse_time(since) - parse_time(started)).total_seconds() >= 3
    assert first(pod)['restartCount'] == 0


@conformance(
    PROBING + 'with readiness probe that fails should never be ready and never restart [NodeConformance] [Conformance]'
)
@together
async def test_a_failing_readiness_probe_restarts_nothing(world: World) -> None:
    failing = {'readinessProbe': {'exec': {'command': ['false']}, **QUICK}}
    await world.create('p', 'sleep', '1000', container=failing, restartPolicy='Always')
    await world.running('p')
    probe = {'exec': {'command': ['true']}, 'initialDelaySeconds': 4, **QUICK}
    await world.create('q', 'sleep', '1000', container={'readinessProbe': probe})
    await world.until('q', lambda p: condition(p, 'Ready') == 'True')
    pod = await world.client.get(PODS, 'p', world.namespace)
    assert condition(pod, 'Ready') == 'False'
    assert first(pod)['restartCount'] == 0
