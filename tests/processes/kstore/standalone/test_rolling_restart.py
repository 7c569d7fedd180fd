"""The members of a store are restarted one at a time, while the real kube-apiserver writes to them."""

import contextlib
import os
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from tests.lab.etcd import EtcdMembers
from tests.lab.rawclient import Request
from tests.lab.upstream import Side, start_api_server
from tests.lab.waiting import until_sync
from tests.support.certificates import Authority
from tests.support.kstore.tls import trusting

pytestmark = pytest.mark.needs('kube-apiserver')

ROUNDS = int(os.environ.get('KUBELING_TEST_RESTARTS', '2'))
"""How often each member is restarted."""
WRITERS = 24
CONFIGMAPS = '/api/v1/namespaces/default/configmaps'


@pytest.mark.parametrize('scheme', ['http', 'https'])
def test_rolling_restarts_fail_no_write_of_kube_apiserver(tmp_path, scheme):
    authority = Authority(tmp_path)
    certificate, key = authority.issue('store', 'store')
    store_flags = []
    api_flags = []
    if scheme == 'https':
        store_flags = [f'--cert-file={certificate}', f'--key-file={key}', f'--trusted-ca-file={authority.file}']
        api_flags = [f'--etcd-certfile={certificate}', f'--etcd-keyfile={key}', f'--etcd-cafile={authority.file}']
    outcomes = []
    is_over = threading.Event()

    def write(client):
        while not is_over.is_set():
            answer = client.send(Request('POST', CONFIGMAPS, {'metadata': {'generateName': 'written-'}}))
            outcomes.append('created' if answer.ok else str(answer.body))

    def is_healthy(url):
        with contextlib.suppress(httpx.TransportError):
            return web.get(f'{url}/health').is_success
        return False

    with contextlib.ExitStack() as stack:
        command = [sys.executable, '-m', 'kstore', *store_flags]
        store = stack.enter_context(EtcdMembers(command, tmp_path, 3, scheme=scheme))
        web = stack.enter_context(httpx.Client(verify=trusting(authority, (certificate, key))(), trust_env=False))
        until_sync(lambda: all(map(is_healthy, store.urls)))
        side = Side('real', tmp_path, stack)
        start_api_server(side, ','.join(store.urls), *api_flags)
        side.wait_until_ready()
        with ThreadPoolExecutor(WRITERS) as pool:
            writers = [pool.submit(write, side.client()) for _ in range(WRITERS)]
            try:
                for n in [0, 1, 2] * ROUNDS:
                    goal = len(outcomes) + WRITERS
                    until_sync(lambda goal=goal: len(outcomes) > goal)
                    store.processes[n].terminate()
                    assert store.processes[n].wait() == 0
                    store.start(n)
                    until_sync(lambda url=store.urls[n]: is_healthy(url))
            finally:
                is_over.set()
        for writer in writers:
            writer.result()
        print(Counter(outcomes))
        assert Counter(outcomes) == {'created': len(outcomes)}
        listed = side.client().send(Request('GET', CONFIGMAPS, query={'limit': 1})).body
        assert 1 + listed['metadata']['remainingItemCount'] == len(outcomes)
    logs = ''.join(path.read_text() for path in tmp_path.glob('etcd-*.log'))
    assert 'leadership is handed over' in logs
    assert 'member stops before its calls' not in logs
