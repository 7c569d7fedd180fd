"""A running cluster starts on etcd, and moves to the built-in store and on to another etcd while a client writes."""

import base64
import contextlib
import itertools
import signal
import sys

import pytest

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kclient.kubeconfig import load
from kcore.env import Env
from scripts.chaos_runs.machines import meanwhile
from tests.lab.cluster import until
from tests.lab.live_files import content_of
from tests.support.clusters import command_line
from tests.support.etcd import PASSWORD, running
from tests.support.hush import hushed

pytestmark = [pytest.mark.needs('etcd'), pytest.mark.timeout(400)]

MAPS = '/api/v1/namespaces/default/configmaps'
KILLED_BEFORE_THE_SWITCH = """
import os, kctl.main, kubeling.cluster.settings.layout
kubeling.cluster.settings.layout.Layout.save = lambda *_: os.kill(os.getpid(), 9)
kctl.main.main()
"""


@pytest.fixture
def urls(tmp_path_factory):
    with running(tmp_path_factory.mktemp('a'), secure=True) as a, running(tmp_path_factory.mktemp('b')) as b:
        yield a.url(), b.url()


def test_moving_the_store_loses_no_write_and_restarts_no_pod(urls, new_cluster):
    cluster = new_cluster()
    written = {}
    where = ('--data-dir', str(cluster.data))
    cluster.up('--storage', urls[0], '--nodes', '1', '--example', 'hello')
    cluster.kctl('create', 'secret', 'generic', 's', f'--from-literal=a={hushed("b")}')
    assert 'objects under /app/0' in cluster.kctl('cluster', 'status', *where).stdout
    assert not any(PASSWORD in command_line(process) for process in cluster.processes())

    def containers():
        return [pod['status']['containerStatuses'][0]['containerID'] for pod in cluster.get('pods')['items']]

    def write(done):
        names = (f'w{n}' for n in itertools.count())
        with contextlib.closing(Http(load(cluster.data / 'kubeconfig', Env.real()), ())) as api:
            while not done.wait(0.05):
                with contextlib.suppress(ApiError, Unreachable):
                    made = api.call('POST', MAPS, body={'metadata': {'name': next(names)}})['metadata']
                    written[made['uid']] = int(made['resourceVersion'])

    def more_writes():
        count = len(written)
        until('writes succeed', lambda: len(written) > count + 2)

    before = containers()
    with meanwhile(write):
        more_writes()
        cluster.kctl('store', 'move', '--to', 'builtin', *where)
        more_writes()
        variables = cluster.kctl('store', 'env', *where).stdout
        listing = (
            f'{variables}etcdctl --dial-timeout=60s --command-timeout=60s get --keys-only /registry/secrets/default/s'
        )
        assert cluster.run('sh', '-c', listing).stdout.startswith('/registry/secrets/default/s\n')
        onward = ('store', 'move', '--to', urls[1], *where)
        assert (
            cluster.run(sys.executable, '-c', KILLED_BEFORE_THE_SWITCH, *onward, check=False).returncode
            == -signal.SIGKILL
        )
        more_writes()
        assert 'objects copied and compared' in cluster.kctl(*onward).stdout
        more_writes()
    assert list(written.values()) == sorted(set(written.values()))
    stored = {m['metadata']['uid']: int(m['metadata']['resourceVersion']) for m in cluster.get('configmaps')['items']}
    assert all(stored[uid] >= rv for uid, rv in written.items())
    assert base64.b64decode(cluster.get('secret', 's')['data']['a']).decode() == hushed('b')
    assert containers() == before
    assert not list(cluster.data.glob('run/store-*.pid'))
    cluster.kctl('scale', 'deployment/hello', '--replicas=0')
    until('controllers and the node follow the new store', lambda: not cluster.get('pods')['items'])
    assert not any(PASSWORD.encode() in content_of(log) for log in cluster.data.glob('logs/*'))
