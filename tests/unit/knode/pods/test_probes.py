"""Probes in virtual time: when they run, their results, and their events."""

import asyncio
import dataclasses
import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcore.env import Env
from kcore.features.gates import DEFAULT, gates_of
from kcore.sim import World
from knode.localvolumes.pause import RECORD
from knode.node.errors import ShimError
from knode.pods.hooks import run_hook
from knode.pods.model import PodView
from knode.pods.paths import PodPaths
from knode.pods.probe_metrics import ProbeMetrics
from knode.pods.probes.checks import http_get
from knode.pods.probes.manager import Prober
from knode.runtime.driver import NS_PER_SECOND, Capabilities
from knode.runtime.facts import NOTICE_S
from tests.support.wire import awkward_json
from tests.support.wire import server as web_server


class Subject:
    """One container, whose commands answer as the test wishes; `events` are (seconds since its start, message)."""

    own_network = False

    def __init__(self, make_pod, make_record, **container) -> None:
        self.world = World(1)
        self.env = self.world.host('n').env
        self.pod = make_pod(containers=[{'name': 'c', 'image': 'x', **container}])
        self.began = self.env.clock.wall().timestamp()
        self.record = dataclasses.replace(make_record(), started_ns=int(self.began * NS_PER_SECOND))
        self.ending = False
        self.events: list[tuple[float, str]] = []
        self.asked: list[tuple[float, str]] = []
        self.answer = lambda argv: 0
        self.handle = 'h'
        self.address = '127.0.0.1'
        self.uid = 'u1'
        self.paths = PodPaths(Path('/node/pods/u1'))
        self.driver = SimpleNamespace(exec=self._exec, capabilities=Capabilities(), probe_result=lambda *_: None)

    @property
    def age(self) -> float:
        return round(self.env.clock.wall().timestamp() - self.began, 2)

    async def annotate(self, record, changes) -> None:
        return None

    async def _exec(self, handle, container_id, argv, io, **_) -> int:
        self.asked.append((self.age, argv[0]))
        answer = self.answer(argv)
        if isinstance(answer, Exception):
            raise answer
        return answer

    def _emit(self, pod, kind, reason, message, *, container='', where='containers') -> None:
        assert (kind, reason, container, where) == ('Warning', 'Unhealthy', 'c', 'containers')
        self.events.append((self.age, message))

    def probe_results(self):
        return self.prober.probe_results()[self.record.id]

    def run(self, script) -> None:
        async def main() -> None:
            metrics = ProbeMetrics()
            host = SimpleNamespace(
                env=self.env, emit=self._emit, probe_metrics=metrics, node_network=None, gates=DEFAULT, is_paced=False
            )
            self.prober = Prober(host, self, lambda: None)  # type: ignore[arg-type]
            view = PodView(self.pod, {'c': [self.record]}, self.began, 's')
            self.prober.adjust(view)
            noticed = dataclasses.replace(view, now=self.began + 1)
            asyncio.get_running_loop().call_later(NOTICE_S, self.prober.adjust, noticed)
            await script()
            self.prober.close()

        self.world.run(main())


@pytest.fixture
def subject(make_pod, make_record):
    return lambda **container: Subject(make_pod, make_record, **container)


def probe(name, **more):
    return {'exec': {'command': [name]}, **more}


def test_probes_that_fail_while_the_pod_is_paused_do_not_count(subject):
    s = subject(livenessProbe=probe('alive', initialDelaySeconds=1, periodSeconds=2, failureThreshold=1))
    s.answer = lambda argv: 1
    record = Path('/node', RECORD)

    async def script():
        s.env.disk.mkdir(record.parent)
        s.env.disk.replace(record, b'{"u1": [1, 1, []]}')
        await asyncio.sleep(61)
        s.env.disk.remove(record)
        await asyncio.sleep(60)

    s.run(script)
    assert s.events == [(62.0, 'Liveness probe failed: ')]


def test_liveness_is_not_probed_again_after_it_has_failed(subject):
    s = subject(livenessProbe=probe('alive', initialDelaySeconds=5, periodSeconds=2, failureThreshold=3))
    s.answer = lambda argv: 1

    async def script():
        await asyncio.sleep(60)
        assert s.probe_results().restart_reason == 'Container c failed liveness probe, will be restarted'

    s.run(script)
    assert s.asked == [(t, 'alive') for t in (6.0, 8.0, 10.0)]
    assert s.events == [(t, 'Liveness probe failed: ') for t in (6.0, 8.0, 10.0)]


def test_a_terminating_pod_is_probed_only_for_readiness(subject):
    s = subject(
        livenessProbe=probe('alive', periodSeconds=2),
        readinessProbe=probe('ready', periodSeconds=2, failureThreshold=2),
    )
    s.answer = lambda argv: 1 if s.ending else 0

    async def script():
        await asyncio.sleep(5)
        s.ending = True
        await asyncio.sleep(5)
        assert not s.probe_results().restart_reason
        assert not s.probe_results().ready

    s.run(script)
    assert [t for t, name in s.asked if name == 'alive'] == [2.0, 4.0]
    assert [t for t, name in s.asked if name == 'ready'] == [0.4, 2.4, 4.4, 6.4, 8.4]


@pytest.mark.parametrize(
    ('broken', 'text'),
    [
        (probe('nosuch', periodSeconds=1), 'failed to exec in container: no such program'),
        ({'tcpSocket': {'port': 'web'}, 'periodSeconds': 1}, 'strconv.Atoi: parsing "web": invalid syntax'),
    ],
    ids=['no such command', 'no such port'],
)
def test_a_probe_that_cannot_be_run_is_reported_and_not_counted(subject, broken, text):
    s = subject(livenessProbe=broken, readinessProbe=broken)
    s.answer = lambda argv: ShimError('no such program')

    async def script():
        await asyncio.sleep(9.5)
        assert not s.probe_results().restart_reason
        assert not s.probe_results().ready

    s.run(script)
    said = {message for _, message in s.events}
    assert said == {f'{k} probe errored and resulted in unknown state: {text}' for k in ('Liveness', 'Readiness')}
    assert len(s.events) == 19


def test_the_startup_probe_delays_the_other_probes(subject):
    s = subject(
        startupProbe=probe('up', periodSeconds=3, failureThreshold=5),
        livenessProbe=probe('alive', periodSeconds=10),
    )
    s.answer = lambda argv: 1 if argv == ['up'] and s.age < 6 else 0

    async def script():
        assert not s.probe_results().started
        await asyncio.sleep(17)
        assert s.probe_results().started

    s.run(script)
    assert s.asked == [(3.0, 'up'), (6.0, 'up'), (10.0, 'alive')]


def test_readiness_changes_only_at_the_success_or_failure_threshold(subject):
    s = subject(readinessProbe=probe('ready', periodSeconds=1, successThreshold=2, failureThreshold=3))
    seen = []
    answers = [0, 1, 0, 0, 1, 1, 0, 1, 1, 1, 0, 0]
    s.answer = lambda argv: answers[len(s.asked) - 1]

    async def script():
        for _ in answers:
            await asyncio.sleep(0.5)
            seen.append(s.probe_results().ready)
            await asyncio.sleep(0.5)

    s.run(script)
    assert seen == [False, False, False, True, True, True, True, True, True, False, False, True]


def test_an_exec_probe_that_times_out_fails(subject):
    s = subject(livenessProbe=probe('slow', periodSeconds=10, timeoutSeconds=2, failureThreshold=1))

    async def forever(handle, container_id, spec, io, **_):
        await asyncio.sleep(1000)

    s.driver.exec = forever

    async def script():
        await asyncio.sleep(13)
        assert s.probe_results().restart_reason

    s.run(script)
    assert s.events == [(12.0, 'Liveness probe failed: command timed out: "slow" timed out after 2s')]


@pytest.mark.parametrize(
    ('key', 'delay_s', 'times'),
    [
        ('livenessProbe', 0, [10, 20, 30]),
        ('livenessProbe', 10, [10, 20, 30]),
        ('livenessProbe', 11, [20, 30]),
        ('readinessProbe', 0, [0.4, 1.4, 11.4, 21.4, 31.4]),
        ('readinessProbe', 1, [1.4, 11.4, 21.4, 31.4]),
        ('readinessProbe', 5, [11.4, 21.4, 31.4]),
    ],
)
def test_probes_run_at_the_ticks_and_syncs_of_a_kubelet(subject, key, delay_s, times):
    s = subject(**{key: probe('check', initialDelaySeconds=delay_s)})
    s.answer = lambda argv: 1
    s.run(lambda: asyncio.sleep(35))
    assert [at for at, _ in s.asked] == times


@pytest.mark.parametrize(('timeout_s', 'failures'), [(4, [9, 14, 19]), (12, [17, 29, 41])])
def test_the_time_that_a_probe_takes_is_part_of_its_period(subject, timeout_s, failures):
    s = subject(startupProbe=probe('slow', periodSeconds=5, timeoutSeconds=timeout_s))
    s.driver.exec = lambda *_, **__: asyncio.sleep(1000)
    s.run(lambda: asyncio.sleep(60))
    assert [at for at, _ in s.events] == failures


def test_an_exec_probe_expands_only_the_plain_values_of_variables(subject):
    variables = [{'name': 'A', 'value': 'a'}, {'name': 'B', 'valueFrom': {'fieldRef': {'fieldPath': 'status.podIP'}}}]
    s = subject(readinessProbe=probe('$(A)-$(B)-$(C)-$$'), env=variables)
    s.run(lambda: asyncio.sleep(1))
    assert s.asked == [(0.4, 'a--$(C)-$')]


@pytest.mark.parametrize('scheme', ['HTTP', 'HTTPS'])
async def test_an_http_hook_passes_with_any_status_and_falls_back_to_plain_http(make_state, make_record, scheme):
    heard = []

    async def serve(reader, writer):
        heard.append(await reader.read(1 << 16))
        writer.write(b'HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n')
        writer.close()

    async with await asyncio.start_server(serve, '127.0.0.1', 0) as server:
        headers = [{'name': 'Authorization', 'value': 'mine'}]
        get = {'port': server.sockets[0].getsockname()[1], 'scheme': scheme, 'httpHeaders': headers}
        container = {'name': 'c', 'lifecycle': {'postStart': {'httpGet': get}}}
        await run_hook(Env.real(), make_state(), container, make_record(), 'postStart', gates=DEFAULT)
    assert b'User-Agent: kube-lifecycle/' in heard[-1]
    assert (b'Authorization' in heard[-1]) == (scheme == 'HTTP')


def test_a_pod_that_never_restarts_does_not_announce_a_restart(subject):
    s = subject(livenessProbe=probe('alive', failureThreshold=1))
    s.pod['spec']['restartPolicy'] = 'Never'
    s.answer = lambda argv: 1

    async def script():
        await asyncio.sleep(11)
        assert s.probe_results().restart_reason == 'Container c failed liveness probe'

    s.run(script)


@pytest.mark.parametrize(
    ('answer', 'outcome'),
    [
        ('200 OK', (True, '')),
        ('302 Found\r\nLocation: /there', (True, '')),
        (
            '302 Found\r\nLocation: http://elsewhere.invalid/',
            (True, 'Probe terminated redirects, Response body: moved'),
        ),
        ('404 Not Found', (False, 'HTTP probe failed with statuscode: 404')),
    ],
)
async def test_a_probe_that_is_redirected_to_another_host_passes_with_a_warning(answer, outcome):
    async def serve(reader, writer):
        first = await reader.readuntil(b'\r\n\r\n')
        head = '200 OK' if b'/there' in first else answer
        writer.write(f'HTTP/1.1 {head}\r\nContent-Length: 5\r\n\r\nmoved'.encode())
        writer.close()

    async with await asyncio.start_server(serve, '127.0.0.1', 0) as server:
        port = server.sockets[0].getsockname()[1]
        assert await http_get(Env.real(), {'path': '/'}, '127.0.0.1', port, 5.0) == outcome


def test_a_warning_of_a_probe_is_reported_and_the_container_is_ready(subject, monkeypatch):
    s = subject(readinessProbe={'httpGet': {'port': 80}, 'periodSeconds': 100})
    told = []
    monkeypatch.setattr(s, '_emit', lambda pod, kind, reason, text, **where: told.append((kind, reason, text)))

    async def redirected(*args, gates):
        return True, 'Probe terminated redirects'

    async def script():
        await asyncio.sleep(5)
        assert s.probe_results().ready

    monkeypatch.setattr('knode.pods.probes.manager.http_get', redirected)
    s.run(script)
    assert told == [('Warning', 'ProbeWarning', 'Readiness probe warning: Probe terminated redirects')]


async def test_a_probe_sends_repeated_headers_and_accepts_a_long_response_header():
    sent = []

    async def handle(request):
        sent.extend(request.headers.items())
        return await awkward_json(request, {})

    given = [('X-A', '1'), ('x-a', '2'), ('user-agent', 'mine'), ('Accept', ''), ('Host', 'shop')]
    get = {'httpHeaders': [{'name': name, 'value': value} for name, value in given]}
    async with web_server(handle) as port:
        assert await http_get(Env.real(), get, '127.0.0.1', port, 5.0) == (True, '')
        assert sent == [('Host', 'shop'), ('X-A', '1'), ('X-A', '2'), ('User-Agent', 'mine'), ('Connection', 'close')]
        await http_get(Env.real(), {}, '127.0.0.1', port, 5.0, gates=gates_of('1.35'))
    assert ('User-Agent', 'kube-probe/1.35') in sent


@pytest.mark.parametrize('command_s', [0, 1000])
def test_an_exec_probe_whose_output_stays_open_fails_two_minutes_after_its_timeout(subject, command_s):
    s = subject(livenessProbe=probe('daemon', periodSeconds=10, timeoutSeconds=2, failureThreshold=1))
    kept = []

    async def leave_a_child(handle, container_id, spec, io, **_):
        kept.append(os.dup(io.stdout))
        await asyncio.sleep(command_s)
        return 0

    s.driver.exec = leave_a_child
    s.run(lambda: asyncio.sleep(140))
    os.close(kept.pop())
    assert s.events == [(132.0, 'Liveness probe failed: command timed out: "daemon" timed out after 2s')]
