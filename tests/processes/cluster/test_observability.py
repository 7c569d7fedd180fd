"""The log store and `examples/monitoring` on one real cluster: through `kctl`, Grafana's requests and Prometheus.

Grafana's requests are not recordings. They are transcribed from the source of grafana/grafana-loki-datasource at
7eefb67: pkg/loki/api.go, pkg/loki/healthcheck.go, src/datasource.ts and src/LanguageProvider.ts.
"""

import asyncio
import json
import re
import shutil
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import aiohttp
import pytest

from kcore.network.trust import foreign_client
from kubeling.cluster.settings.model import PORT_BASE
from tests.support.clusters import LocalCluster
from tests.support.paths import ROOT
from tests.support.ports import free_ports

EXAMPLE = ROOT / 'examples/monitoring'
INFO = '{"level":"info","status":200}'
ERROR = '{"level":"error","status":503}'
WEB = '{app="web"}'
LABELS = {'app': 'web', 'container': 'main', 'namespace': 'default', 'node': 'node-1', 'pod': 'web-1'}
READERS = """
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: one},
 rules: [{verbs: [get], apiGroups: [''], resources: [pods/log], resourceNames: [web-1]},
         {verbs: [get], apiGroups: [''], resources: [pods/history]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: one},
 roleRef: {kind: Role, name: one}, subjects: [{kind: User, name: one}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: team},
 roleRef: {kind: ClusterRole, name: admin}, subjects: [{kind: User, name: team}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: viewer},
 roleRef: {kind: ClusterRole, name: view}, subjects: [{kind: User, name: viewer}]}
"""


def pod(name: str, script: str, node: str = '', **metadata: object) -> str:
    container = {'name': 'main', 'image': 'host:/bin/sh', 'command': ['/bin/sh', '-c', script]}
    spec = {'containers': [container], 'nodeName': node, 'restartPolicy': 'Never', 'terminationGracePeriodSeconds': 1}
    return json.dumps({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name, **metadata}, 'spec': spec})


@pytest.fixture(scope='module')
def cluster(tmp_path_factory: pytest.TempPathFactory, port_bases: Iterator[int]) -> Iterator[LocalCluster]:
    """A cluster in which the pods with the label app=web have run and been deleted."""
    made = LocalCluster(tmp_path_factory.mktemp('observed') / 'cluster', next(port_bases))
    made.settings['KNODE_STATS_PERIOD_S'] = '1'
    made.up()
    try:
        manifests = [
            (EXAMPLE / 'rbac.yaml').read_text(),
            READERS,
            pod('running', 'exec sleep 600'),
            pod('crashing', 'echo "attempt $(date +%N)"; exit 1').replace('Never', 'Always'),
            pod('web-1', f"echo '{INFO}'; echo '{ERROR}'", 'node-1', labels={'app': 'web'}),
            pod('web-2', 'printf "Error: no newline" >&2', 'node-2', labels={'app': 'web'}),
            pod('private', 'echo error', namespace='kube-system', labels={'app': 'db', 'namespace': 'default'}),
        ]
        made.kctl('create', '-f', '-', stdin='\n---\n'.join(manifests))
        made.kubectl('wait', 'pods', '-A', '-l', 'app in (web,db)', '--for=jsonpath={.status.phase}=Succeeded')
        made.kubectl('delete', 'pods', '-l', 'app=web')
        yield made
    finally:
        made.down()


@pytest.fixture
async def loki(cluster: LocalCluster) -> AsyncIterator[aiohttp.ClientSession]:
    """A session for the Loki API with Grafana's account and headers."""
    token = cluster.kubectl('-n', 'monitoring', 'create', 'token', 'grafana').stdout.strip()
    headers = {'Authorization': f'Bearer {token}', 'X-Loki-Response-Encoding-Flags': 'categorize-labels'}
    connector = aiohttp.TCPConnector(ssl=foreign_client(cafile=str(cluster.data / 'pki/ca.crt')))
    url = f'https://127.0.0.1:{cluster.port_base + 3}/loki/api/v1/'
    async with aiohttp.ClientSession(url, connector=connector, headers=headers) as session:
        yield session


async def get(session: aiohttp.ClientSession, path: str, status: int = 200, **params: object) -> dict:
    async with session.get(path, params=params) as answer:
        assert answer.status == status, await answer.text()
        return await answer.json()


def texts(streams: list[dict]) -> list[str]:
    return [line for stream in streams for _, line in stream['values']]


def search(cluster: LocalCluster, *args: str) -> list[str]:
    return cluster.kctl('logs', '--search', *args).stdout.splitlines()


def test_kctl_finds_the_lines_of_deleted_pods(cluster: LocalCluster):
    both = [f'[pod/web-1/main] {ERROR}', '[pod/web-2/main] Error: no newline']
    assert search(cluster, 'error', '-l', 'app=web', '--since', '2h') == both[:1]
    assert sorted(search(cluster, '', '--level', 'warn', '-l', 'app,app notin (db)')) == both
    assert search(cluster, r'STATUS":\d', '-iE', 'pod/web-1', '--tail', '1') == [ERROR]


def test_kctl_prints_the_lines_around_each_match_once(cluster: LocalCluster):
    cluster.kctl('create', '-f', '-', stdin=pod('counting', 'seq 20'))
    cluster.kubectl('wait', 'pod/counting', '--for=jsonpath={.status.phase}=Succeeded')
    for context, expected in (
        (('-B', '2'), '1 2 -- 5 6 7 8 -- 17 18 19'),
        (('-A', '1'), '2 3 -- 7 8 9 -- 19 20'),
        (('-C2', '-A3'), '1 2 3 4 5 6 7 8 9 10 11 -- 17 18 19 20'),
    ):
        assert search(cluster, '^(2|7|8|19)$', '-E', 'counting', *context) == expected.split()


def test_users_find_only_the_logs_that_they_may_read(cluster: LocalCluster):
    def pods(*user: str) -> set[str]:
        return {line.split('/')[2] for line in search(cluster, 'rror', '-A', '-l', 'app', *user)}

    assert pods() == {'web-1', 'web-2', 'private'}
    assert pods('--as', 'team') == {'web-1', 'web-2'}
    assert pods('--as', 'viewer') == {'private'}
    assert pods('--as', 'one') == {'web-1'}
    values = cluster.kubectl('get', '--raw', '/loki/api/v1/label/pod/values', '--as', 'one').stdout
    assert json.loads(values)['data'] == ['web-1']
    refused = cluster.kctl('logs', '--search', '', '-n', 'kube-system', '--as', 'team', check=False)
    assert 'cannot get resource "pods/log"' in refused.stderr


def test_a_viewer_finds_no_line_of_a_deleted_pod_under_its_successor(cluster: LocalCluster):
    for word in ('first', 'second'):
        cluster.kubectl('delete', 'pod/again', '--ignore-not-found')
        cluster.kctl('create', '-f', '-', stdin=pod('again', f'echo {word}', 'node-1'))
        cluster.kubectl('wait', 'pod/again', '--for=jsonpath={.status.phase}=Succeeded')
    assert search(cluster, '', 'again') == ['first', 'second']
    assert search(cluster, '', 'again', '--as', 'viewer') == ['second']


async def test_a_tail_ends_when_its_user_loses_the_right(cluster: LocalCluster, loki: aiohttp.ClientSession):
    async with loki.get('tail', params={'query': '{pod="late"}'}) as answer:
        assert json.loads(await answer.content.readline()) == {'streams': []}
        cluster.kubectl('delete', 'clusterrolebinding', 'monitoring-grafana')
        cluster.kctl('create', '-f', '-', stdin=pod('late', 'echo confidential'))
        last = json.loads(await answer.content.readline())
    cluster.kctl('apply', '-f', str(EXAMPLE / 'rbac.yaml'))
    assert not last['streams']
    assert 'cannot get resource "pods/log"' in last['error']


async def test_the_requests_of_grafana_are_answered(loki: aiohttp.ClientSession):
    health = await get(loki, 'query', direction='backward', query='vector(1)+vector(1)', time=4_000_000_000)
    assert health['data'] == {'resultType': 'vector', 'result': [{'metric': {}, 'value': [4_000_000_000, '2']}]}

    end = time.time_ns()
    hour = {'start': end - 3600 * 10**9, 'end': end}
    assert {*LABELS, 'stream'} <= set((await get(loki, 'labels', **hour))['data'])
    assert (await get(loki, 'label/pod/values', query=WEB, **hour))['data'] == ['web-1', 'web-2']
    assert (await get(loki, 'series', **{'match[]': '{pod="web-1"}'}, **hour))['data'] == [
        LABELS | {'stream': 'stdout'}
    ]
    assert (await get(loki, 'index/stats', query=WEB, **hour)).items() >= {'streams': 2, 'entries': 3}.items()
    fields = (await get(loki, 'detected_fields', query=WEB, limit=1000, **hour))['fields']
    assert {'label': 'status', 'type': 'int', 'cardinality': 2, 'parsers': ['json']} in fields
    assert (await get(loki, 'detected_field/status/values', query=WEB, limit=1000, **hour))['values'] == ['200', '503']

    async def result(query: str, **more: object) -> list[dict]:
        params = {'direction': 'backward', 'limit': 1000, 'step': '2000ms', **hour, **more}
        return (await get(loki, 'query_range', query=query, **params))['data']['result']

    [found] = await result(WEB + ' |= `` | json | __error__=`` | status = `503`')
    assert (found['stream']['detected_level'], texts([found])) == ('error', [ERROR])
    [[at, _]] = found['values']
    assert texts(await result('{pod="web-1"} | json', end=at, limit=10)) == [INFO]  # "Show context"
    assert texts(await result('{pod="web-1"} | json', start=at, limit=10, direction='forward')) == [ERROR]
    volume = await result(f'sum by (level, detected_level) (count_over_time({WEB} | drop __error__[2s]))')
    totals = {s['metric']['detected_level']: sum(int(n) for _, n in s['values']) for s in volume}
    assert totals == {'error': 2, 'info': 1}


async def test_bad_requests_are_refused_with_their_reason(loki: aiohttp.ClientSession):
    for params, message in [
        ({'query': '{app'}, 'parse error at line 1, col 5'),
        ({'limit': 5001}, 'between 0 and 5000'),
        ({'start': 'yesterday'}, 'start must be a Unix time'),
        ({'start': 2, 'end': 1}, 'must not be before'),
        ({'query': 'rate({}[1m])', 'step': '1ms'}, 'the limit is 11000'),
        ({'query': 'rate({} | json [1h])', 'step': '1h'}, 'JSONParserErr'),
    ]:
        assert message in (await get(loki, 'query_range', 400, **{'query': WEB, **params}))['message']


@pytest.mark.needs('prometheus')
async def test_prometheus_scrapes_all_targets_and_every_panel_has_data(cluster: LocalCluster, loki, tmp_path: Path):
    config = (EXAMPLE / 'prometheus.yml').read_text().replace('scrape_interval: 15s', 'scrape_interval: 2s')
    config = re.sub(r'(?<=127.0.0.1:)\d+', lambda port: str(int(port[0]) - PORT_BASE + cluster.port_base), config)
    (tmp_path / 'prometheus.yml').write_text(config)
    shutil.copy(EXAMPLE / 'rbac.yaml', tmp_path)
    cluster.run(shutil.copy(EXAMPLE / 'prepare', tmp_path))
    queries = {'prometheus': ['min(up) == 1 and count(count by (job) (up)) == 5'], 'loki': []}
    variables = {'$__rate_interval': '1m', '$__auto': '1m', '$namespace': '.+', '$pod': '.+', '$search': ''}
    for file in EXAMPLE.glob('grafana/*.json'):
        for panel in json.loads(file.read_text())['panels']:
            for target in panel['targets']:
                queries[panel['datasource']['type']].append(re.sub(r'\$\w+', lambda v: variables[v[0]], target['expr']))
    for query in queries['loki']:
        assert (await get(loki, 'query_range', query=query, step='1m'))['data']['result'], query

    address = f'127.0.0.1:{free_ports(1)[0]}'
    empty = queries['prometheus']
    argv = ['prometheus', '--config.file=prometheus.yml', '--storage.tsdb.path=data', f'--web.listen-address={address}']
    with subprocess.Popen(argv, cwd=tmp_path, stderr=subprocess.PIPE, text=True, env=cluster.environment) as prometheus:
        try:
            assert any('ready to receive web requests' in line for line in prometheus.stderr)
            async with aiohttp.ClientSession(f'http://{address}/api/v1/') as api:
                deadline = time.monotonic() + 30
                while empty and time.monotonic() < deadline:
                    await asyncio.sleep(0.5)
                    empty = [query for query in empty if not (await get(api, 'query', query=query))['data']['result']]
                targets = (await get(api, 'targets'))['data']['activeTargets']
                assert not empty, str([empty, *((t['scrapeUrl'], t['lastError']) for t in targets)])
        finally:
            prometheus.kill()
            (tmp_path / 'token').unlink()


async def test_a_killed_agent_is_reported_and_no_log_line_is_lost_or_repeated(cluster: LocalCluster, loki):
    """The pod writes 12 MB, so its log rotates."""
    script = 'for i in $(seq 0 59); do seq -f %02000g ${i}00 ${i}99; sleep 0.05; done'
    followed = []
    warnings = []
    killed = False
    async with loki.ws_connect('tail', params={'query': '{pod="counter"}'}) as socket:
        cluster.kctl('create', '-f', '-', stdin=pod('counter', script, 'node-2'))
        while len(followed) < 6000 or not warnings:
            message = await socket.receive_json()
            followed += map(int, texts(message['streams']))
            warnings += message.get('warnings', ())
            if followed and not killed:
                killed = bool(cluster.kill('node-2'))
    assert followed == list(range(6000))
    assert warnings[0].startswith('node node-2 did not answer')
    cluster.kubectl('delete', 'pod', 'counter', '--force')
    assert list(map(int, search(cluster, '', 'counter'))) == followed


def test_the_lines_of_every_attempt_of_a_container_are_kept(cluster: LocalCluster):
    restarts = cluster.get('pod', 'crashing')['status']['containerStatuses'][0]['restartCount']
    lines = search(cluster, 'attempt', 'crashing')
    assert len(lines) == len(set(lines)) >= max(1, restarts)


def test_a_search_prints_the_lines_of_the_other_nodes_when_one_is_unreachable(cluster: LocalCluster):
    cluster.kctl('create', '-f', '-', stdin='{apiVersion: v1, kind: Node, metadata: {name: absent}}')
    done = cluster.kctl('logs', '--search', '503', 'web-1', check=False)
    cluster.kubectl('delete', 'node', 'absent')
    assert (done.returncode, done.stdout) == (1, f'{ERROR}\n')
    assert 'Warning: node absent did not answer' in done.stderr
