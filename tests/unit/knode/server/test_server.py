"""The agent's three listeners: the authenticated API, the read-only API, and the health endpoint."""

import sys
from types import SimpleNamespace

import aiohttp
import pytest

from kcore import installation
from kcore.features.gates import DEFAULT
from kcore.log import LOG_DESCRIPTOR
from knode.node.config import NodeConfig
from knode.pods.metrics import KubeletMetrics
from knode.pods.probe_metrics import ProbeMetrics
from knode.pods.stats.collector import StatsCollector
from knode.pods.workers import Workers
from knode.server.access import AccessControl
from knode.server.api import NodeServer
from knode.server.stats import StatsHandlers
from tests.support.ports import free_ports

OPEN = ('/healthz', '/healthz/ping', '/pods', '/stats/summary', '/stats/summary?only_cpu_and_memory=true', '/metrics',
        '/metrics/resource', '/metrics/cadvisor', '/metrics/probes')  # fmt: skip
GUARDED = ('/configz', '/runningpods/', '/containerLogs/default/p/c', '/logs/', '/statusz', '/flagz')


@pytest.fixture
async def urls(env, make_pod, make_record, make_state, tmp_path):
    """The base URLs of the main, the healthz and the read-only listener."""
    health, reading = free_ports(2)
    config = NodeConfig(
        name='n',
        kubeconfig='/dev/null',
        data_dir=tmp_path,
        listen='127.0.0.1:0',
        healthz_listen=f'127.0.0.1:{health}',
        read_only_listen=f'127.0.0.1:{reading}',
    )
    (tmp_path / 'c.log').write_text('2026-01-01T00:00:00.0Z stdout F hi\n')
    record = make_record(log=str(tmp_path / 'c.log'), ended=0)
    alive = make_record('d')
    pod = make_pod(containers=[{'name': 'c', 'image': 'x'}, {'name': 'd', 'image': 'x'}])
    state = make_state(pod, record, alive)
    state.reported = {'phase': 'Running'}
    workers = Workers(u1=SimpleNamespace(state=state, sync_listeners=set()))
    collector = StatsCollector(config, env, workers.states)
    await collector.sample()
    stats = StatsHandlers(
        config,
        env,
        workers,
        collector,
        SimpleNamespace(metrics=KubeletMetrics(), probe_metrics=ProbeMetrics(), gates=DEFAULT),
    )
    server = NodeServer(config, env, workers, stats, AccessControl(config, env, SimpleNamespace()))  # type: ignore[arg-type]
    with (tmp_path / 'stderr').open('w') as log:
        before = LOG_DESCRIPTOR.set(log.fileno())
        await server.start()
        LOG_DESCRIPTOR.reset(before)
        yield [f'http://127.0.0.1:{port}' for port in (server.port, health, reading)]
        await server.close()


async def test_each_listener_serves_only_its_own_routes(urls):
    async with aiohttp.ClientSession() as session:
        found = []
        for base in urls:
            codes = {}
            for path in (*OPEN, *GUARDED):
                async with session.get(base + path) as answer:
                    codes[path] = answer.status
            found.append({path for path, code in codes.items() if code == 200})
            assert set(codes.values()) <= {200, 404}
    assert found == [{*OPEN, *GUARDED}, {'/healthz', '/healthz/ping'}, set(OPEN)]


async def test_the_agent_shows_its_flags_without_those_that_are_urls(urls):
    async with aiohttp.ClientSession() as session, session.get(f'{urls[0]}/flagz') as answer:
        text = await answer.text()
    assert '\nname=n\n' in text
    assert 'log-forward-loki' not in text


async def test_a_stream_whose_code_has_gone_names_the_restart(urls, monkeypatch, tmp_path):
    monkeypatch.setitem(sys.modules, 'knode.server.streams.handlers', None)
    monkeypatch.setattr(installation, 'LOADED', installation.LOADED._replace(package=str(tmp_path / 'gone')))
    async with aiohttp.ClientSession() as session, session.get(f'{urls[0]}/exec/default/p/d') as answer:
        assert answer.status == 500
        assert '`kctl cluster restart`' in await answer.text()


async def test_an_agent_that_is_short_of_descriptors_refuses_only_streams(urls, monkeypatch):
    monkeypatch.setattr('kcore.env.openfiles.may_open_for_client', lambda: False)
    log = '/containerLogs/default/p/c'
    async with aiohttp.ClientSession(urls[0]) as session:
        for path in (f'{log}?follow=true', '/exec/default/p/d', '/portForward/default/p', '/connect/default/p/http/80'):
            async with session.get(path) as answer:
                assert answer.status == 429
                assert 'the node agent is near its limit of open files' in await answer.text()
        async with session.get(log) as answer:
            assert await answer.text() == 'hi\n'


async def test_requests_are_counted_by_their_route(urls):
    async with aiohttp.ClientSession() as session:
        for path in ('/containerLogs/default/p/c', '/containerLogs/default/p/none', '/no/such', '/metrics/cadvisor'):
            async with session.get(urls[0] + path) as answer:
                await answer.read()
        async with session.get(f'{urls[2]}/metrics') as answer:
            text = await answer.text()
    figures = dict(line.rsplit(' ', 1) for line in text.splitlines() if line.startswith('kubelet_http_'))
    for path, kind, number in (
        ('containerLogs', 'readwrite', 2),
        ('other', 'readwrite', 1),
        ('metrics/cadvisor', 'readwrite', 1),
        ('metrics', 'readonly', 1),
    ):
        labels = f'{{long_running="false",method="GET",path="{path}",server_type="{kind}"}}'
        assert float(figures[f'kubelet_http_requests_total{labels}']) == number
        assert float(figures[f'kubelet_http_inflight_requests{labels}']) == (path == 'metrics')


async def test_pods_lists_what_the_agent_knows_and_running_pods_what_the_runtime_knows(urls):
    async with aiohttp.ClientSession() as session:
        async with session.get(f'{urls[0]}/pods') as answer:
            pods = await answer.json()
        async with session.get(f'{urls[0]}/runningpods/') as answer:
            running = await answer.json()
    assert (pods['kind'], pods['items'][0]['status']) == ('PodList', {'phase': 'Running'})
    assert running['items'] == [
        {
            'metadata': {'name': 'p', 'namespace': 'default', 'uid': 'u1'},
            'spec': {'containers': [{'name': 'd', 'image': 'busybox', 'resources': {}}]},
            'status': {},
        }
    ]


@pytest.mark.parametrize(
    ('path', 'code', 'text'),
    [
        ('default/p/c', 500, 'checkpointing of default/p/c failed (rpc error: code = Unimplemented desc = method'),
        ('default/p/none', 404, 'container none does not exist'),
        ('default/none/c', 404, 'pod does not exist'),
    ],
)
async def test_a_checkpoint_request_is_refused_as_unsupported(urls, path, code, text):
    async with aiohttp.ClientSession() as session, session.post(f'{urls[0]}/checkpoint/{path}') as answer:
        assert answer.status == code
        assert text in await answer.text()


async def test_configz_shows_the_settings_as_a_kubelet_configuration(urls):
    async with aiohttp.ClientSession() as session, session.get(f'{urls[0]}/configz') as answer:
        told = (await answer.json())['kubeletconfig']
    assert (told['kind'], told['maxPods'], told['nodeLeaseDurationSeconds']) == ('KubeletConfiguration', 110, 40)
    assert told['evictionHard']['memory.available'] == '100Mi'
    assert (told['readOnlyPort'], told['podPidsLimit'], told['authorization']) == (
        int(urls[2].rpartition(':')[2]),
        -1,
        {'mode': 'Certificate'},
    )


AGENT_LOG = [f'{{"event": "e{n}", "ts": "2026-01-01T00:00:0{n}.5Z"}}\n' for n in range(3)]


@pytest.mark.parametrize(
    ('path', 'code', 'text'),
    [
        ('/', 200, '<pre>\n<a href="kubelet.log">kubelet.log</a>\n<a href="pods/">pods/</a>\n</pre>\n'),
        ('/pods/default_p_u1/c/', 200, '<pre>\n<a href="0.log">0.log</a>\n</pre>\n'),
        ('/pods/default_p_u1/c/0.log', 200, '2026-01-01T00:00:00.0Z stdout F hi\n'),
        ('/kubelet.log', 200, ''.join(AGENT_LOG)),
        ('?query=/kubelet.log', 200, ''.join(AGENT_LOG)),
        ('?query=kubelet&tailLines=0', 200, ''),
        ('/?query=kubelet&pattern=e[01]&tailLines=1', 200, AGENT_LOG[1]),
        ('/?query=kubelet&sinceTime=2026-01-01T00:00:01Z&untilTime=2026-01-01T00:00:02Z', 200, AGENT_LOG[1]),
        ('/?query=sshd', 200, '\nlog not found for sshd\n'),
        ('/?query=kubelet&pattern=(', 400, 'pattern: Invalid value: "(": not a valid regular expression'),
        ('/?query=kubelet&tailLines=-1', 400, 'tailLines: Invalid value: -1: must be between 0 and 100000, inclusive'),
        ('/pods/..%2Fc.log', 404, '404 page not found\n'),
    ],
)
async def test_the_logs_of_the_node_are_listed_and_queried(urls, tmp_path, *, path, code, text):
    (tmp_path / 'stderr').write_text(''.join(AGENT_LOG))
    async with aiohttp.ClientSession() as session, session.get(f'{urls[0]}/logs{path}') as answer:
        assert (answer.status, await answer.text()) == (code, text)


async def test_a_failed_import_of_a_whole_installation_is_not_blamed_on_it(urls, monkeypatch):
    monkeypatch.setitem(sys.modules, 'knode.server.streams.handlers', None)
    monkeypatch.setattr(installation, 'is_broken', lambda: False)
    async with aiohttp.ClientSession() as session, session.get(f'{urls[0]}/exec/default/p/d') as answer:
        assert answer.status == 500
        assert '`kctl cluster restart`' not in await answer.text()


async def test_the_followed_log_of_an_ended_container_ends(urls):
    async with aiohttp.ClientSession(urls[0]) as session, session.get('/containerLogs/default/p/c?follow=true') as log:
        assert (log.status, await log.text()) == (200, 'hi\n')
