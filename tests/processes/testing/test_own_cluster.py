"""No client reaches the user's own cluster from a test with a cluster fixture, by any of the ways that users take."""

import sys

import pytest

from kubeling.guard.own import ALLOW_VARIABLE
from tests.support.paths import ROOT
from tests.support.testing.own_cluster import project, recording, write_kubeconfig

__all__ = ['project']

CLIENTS = {
    'kubernetes': """
        from kubernetes import client, config
        def connect(path=None):
            config.load_kube_config(path)
            return client.CoreV1Api()
        def send(api, name):
            api.delete_namespaced_config_map(name, 'default')
    """,
    'kubernetes_asyncio': """
        import asyncio
        from kubernetes_asyncio import client, config
        def connect(path=None):
            asyncio.run(config.load_kube_config(path))
            return client.Configuration.get_default_copy()
        def send(configuration, name):
            async def delete():
                async with client.ApiClient(configuration) as api:
                    await client.CoreV1Api(api).delete_namespaced_config_map(name, 'default')
            asyncio.run(delete())
    """,
    'kr8s': """
        import kr8s, kr8s.objects
        def connect(path=None):
            return kr8s.api(kubeconfig=path)
        def send(api, name):
            kr8s.objects.ConfigMap(name, namespace='default', api=api).delete()
    """,
    'lightkube': """
        from lightkube import Client, KubeConfig
        from lightkube.resources.core_v1 import ConfigMap
        def connect(path=None):
            return Client(path and KubeConfig.from_file(path))
        def send(api, name):
            api.delete(ConfigMap, name, namespace='default')
    """,
    'kopf': """
        import os, unittest.mock, kopf, uvloop
        from kopf._cogs.clients.auth import APIContext
        def connect(path=None):
            with unittest.mock.patch.dict(os.environ, {'KUBECONFIG': path} if path else {}):
                return kopf.login_with_kubeconfig(settings=kopf.OperatorSettings())
        def send(login, name):
            async def delete():
                async with APIContext(login).session as session:
                    await session.delete(f'{login.server}/api/v1/namespaces/default/configmaps/{name}')
            uvloop.run(delete())
    """,
    'pykube': """
        import pykube
        def connect(path=None):
            return pykube.HTTPClient(pykube.KubeConfig.from_file(path))
        def send(api, name):
            api.delete(url=f'configmaps/{name}', namespace='default')
    """,
    'urllib': """
        import json, os, pathlib, urllib.request
        def connect(path=None):
            file = pathlib.Path(path or os.environ.get('KUBECONFIG', '~/.kube/config')).expanduser()
            return json.loads(file.read_text())['clusters'][0]['cluster']['server']
        def send(server, name):
            urllib.request.urlopen(f'{server}/api/v1/namespaces/default/configmaps/{name}').close()
    """,
    'kubectl': """
        import os, subprocess
        def connect(path=None):
            return dict(os.environ), ['--kubeconfig', path] if path else []
        def send(found, name):
            words = ['kubectl', *found[1], 'delete', '--raw', f'/api/v1/namespaces/default/configmaps/{name}']
            subprocess.run(words, env=found[0], check=True)
    """,
}
"""Modules whose `connect` loads a kubeconfig, and whose `send` makes a request that has the name in its path."""
SENDER = """
    import contextlib, os, sys, mine
    sys.stdin.read()
    with contextlib.suppress(Exception):
        mine.send(mine.connect(os.path.expanduser(sys.argv[2])), sys.argv[1])
    open(sys.argv[1], 'w').close()
"""
WAYS = """
    import os, subprocess, sys, threading, pytest, mine
    from contextlib import suppress

    OWN = os.path.expanduser('~/.kube/config')
    AT_IMPORT = mine.connect()
    mine.send(AT_IMPORT, 'warm-up')  # its connection stays in the client's pool
    is_later = threading.Event()
    outliving = []

    def send(make, name):
        with suppress(Exception):
            mine.send(make(), f'way-{name}')

    @pytest.fixture
    def earlier():
        with suppress(Exception):
            return mine.connect()

    @pytest.fixture
    def around():
        send(mine.connect, 'set-up')
        yield
        send(mine.connect, 'tear-down')

    def test_import(cluster):
        send(lambda: AT_IMPORT, 'import')

    def test_earlier(earlier, cluster):
        send(lambda: earlier, 'earlier')

    def test_set_up(around, cluster):
        pass

    def test_path(cluster):
        send(lambda: mine.connect(OWN), 'path')

    @pytest.mark.parametrize('path', ['home', 'absolute'])
    @pytest.mark.parametrize('options', [{'stdin': subprocess.DEVNULL}, {'time': 'virtual'}], ids=['plain', 'virtual'])
    def test_command(cluster, options, path):
        name = f'way-{options.get("time", "plain")}-{path}'
        file = OWN if path == 'absolute' else '~/.kube/config'
        with cluster.run([sys.executable, 'sender.py', name, file], **options):
            cluster.eventually(lambda: os.path.exists(name))

    def later():
        is_later.wait()
        send(mine.connect, 'thread')
        send(lambda: AT_IMPORT, 'pool')

    def test_outlived(cluster):
        thread = threading.Thread(target=later)
        thread.start()
        process = subprocess.Popen([sys.executable, 'sender.py', 'way-process', OWN], stdin=subprocess.PIPE)
        outliving.extend([thread.join, process.communicate])

    @pytest.mark.kubeling_own_cluster
    def test_both(cluster):
        mine.send(mine.connect(OWN), 'meant-both')

    def test_without_a_fixture():
        mine.send(mine.connect(), 'meant-alone')
        mine.send(AT_IMPORT, 'meant-alone')

    def pytest_sessionfinish():
        is_later.set()
        for wait in outliving:
            wait()
"""
CONFTEST = 'import sys\ndef pytest_sessionfinish():\n    sys.modules["test_ways"].pytest_sessionfinish()'
ALL_WAYS = {
    *('import', 'earlier', 'set-up', 'tear-down', 'path', 'thread', 'pool', 'process'),
    *(f'{form}-{path}' for form in ('plain', 'virtual') for path in ('home', 'absolute')),
}
REFUSED = {'import', 'earlier', 'set_up', 'path'}


def reached(project, prefix):
    names = (request.rpartition('/')[2].partition('?')[0] for request in project.own.requests)
    return {name.removeprefix(prefix) for name in names if name.startswith(prefix)}


def each_client():
    for name in CLIENTS:
        yield pytest.param(name, marks=[pytest.mark.needs('kubectl')] if name == 'kubectl' else [])


def check_all_ways(project, client):
    project.write({'mine.py': CLIENTS[client], 'sender.py': SENDER, 'test_ways.py': WAYS, 'conftest.py': CONFTEST})
    outcome = project.pytest()
    assert reached(project, 'way-') == set(), outcome.text
    assert reached(project, 'meant-') == {'alone', 'both'}, outcome.text
    # kubectl loads its kubeconfig at each call, so an environment of earlier days is led to the test's cluster.
    assert outcome.failed == (REFUSED - {'import', 'earlier'} if client == 'kubectl' else REFUSED), outcome.text
    for name in outcome.failed:
        assert 'tried to reach your own cluster' in outcome.report(name)
        assert '@pytest.mark.kubeling_own_cluster' in outcome.report(name)
    late = outcome.text.partition('Code that outlived its test')[2]
    assert 'by the process sender.py' in late, outcome.text
    assert ('while no test cluster was running' if client == 'kubectl' else 'in the thread') in late, outcome.text


def test_the_official_client_is_kept_from_the_users_cluster(project):
    check_all_ways(project, 'kubernetes')


@pytest.mark.parametrize('client', [one for one in each_client() if one.values != ('kubernetes',)])
def test_each_other_client_is_kept_from_the_users_cluster(project, client):
    check_all_ways(project, client)


@pytest.mark.repetition('client')
@pytest.mark.parametrize('client', list(each_client()))
def test_without_the_guard_each_way_reaches_the_users_cluster(project, client):
    project.write({'mine.py': CLIENTS[client], 'sender.py': SENDER, 'test_ways.py': WAYS, 'conftest.py': CONFTEST})
    outcome = project.pytest(**{ALLOW_VARIABLE: '1'})
    assert (reached(project, 'way-'), outcome.code) == (ALL_WAYS, 0), outcome.text


SESSION_FIXTURES = """
    import os, pytest, mine
    from contextlib import suppress
    from kubeling.testing import own_cluster_allowed

    AT_IMPORT = mine.connect()

    @pytest.fixture(scope='session')
    def of_the_users_cluster():
        yield
        mine.send(AT_IMPORT, 'meant-clean-up')

    @pytest.fixture(scope='session')
    def of_the_local_cluster(local_cluster):
        yield os.environ['KUBECONFIG']
        assert os.environ['KUBECONFIG'] == str(local_cluster.kubeconfig)

    def test_first(of_the_users_cluster):
        pass

    def test_local(local_cluster, of_the_local_cluster):
        assert os.environ['KUBECONFIG'] == of_the_local_cluster == str(local_cluster.kubeconfig)

    def test_local_at_import(local_cluster):
        with suppress(Exception):
            mine.send(AT_IMPORT, 'way-local')

    def test_after_local():
        assert not {'KUBECONFIG', 'KUBELING_GUARD'} & os.environ.keys()
        mine.send(mine.connect(), 'meant-after-local')

    def test_shared_at_import(shared_cluster):
        with suppress(Exception):
            mine.send(AT_IMPORT, 'way-shared')

    def test_after_shared():
        mine.send(AT_IMPORT, 'meant-after-shared')

    def test_local_after_shared(local_cluster):
        assert os.environ['KUBECONFIG'] == str(local_cluster.kubeconfig)

    @pytest.mark.parametrize('name', ['local_cluster', 'shared_cluster'])
    def test_by_name(request, name):
        assert str(request.getfixturevalue(name).kubeconfig) == os.environ['KUBECONFIG']
        with suppress(Exception):
            mine.send(AT_IMPORT, 'way-by-name')

    def test_fork(shared_cluster):
        if not (child := os.fork()):
            with suppress(Exception):
                mine.send(AT_IMPORT, 'way-fork')
            os._exit(0)
        os.waitpid(child, 0)

    def test_block(shared_cluster):
        with own_cluster_allowed():
            mine.send(AT_IMPORT, 'meant-block')
"""


def test_the_fixtures_of_a_whole_run_guard_only_the_tests_that_use_them(project):
    project.write({'mine.py': CLIENTS['urllib'], 'test_it.py': SESSION_FIXTURES})
    outcome = project.pytest()
    refused = {'local_at_import', 'shared_at_import', 'by_name[local_cluster]', 'by_name[shared_cluster]', 'fork'}
    assert outcome.failed == refused, outcome.text
    assert [name for name in refused if 'tried to reach your own cluster' not in outcome.report(name)] == []
    assert reached(project, 'way-') == set()
    assert reached(project, 'meant-') == {'after-local', 'after-shared', 'block', 'clean-up'}


ENDLESS = """
    import threading, mine
    from contextlib import suppress
    import kubeling.testing.operators

    kubeling.testing.operators.STOP_S = 0.1
    is_later = threading.Event()
    has_tried = threading.Event()

    def main():
        is_later.wait()
        with suppress(Exception):
            mine.send(mine.connect(), 'way-loop')
        has_tried.set()

    async def test_it(cluster):
        async with cluster.run(main):
            pass

    def test_something_else():
        is_later.set()
        has_tried.wait()
"""


@pytest.mark.parametrize('workers', ['', '-p xdist.plugin -n 1'])
def test_a_function_that_never_stops_fails_its_own_test_and_reaches_nothing_later(project, workers):
    project.write({'mine.py': CLIENTS['urllib'], 'test_it.py': ENDLESS})
    outcome = project.pytest(workers)
    assert '1 failed, 1 passed' in outcome.text
    assert "cluster.run([sys.executable, '-c', 'from test_it import main; main()']" in outcome.report('it')
    assert "mine.py:7, in the thread 'operator'" in outcome.text.partition('Code that outlived its test')[2]
    assert project.own.requests == []


WITHOUT_PYTEST = """
    import contextlib, sys
    sys.path.insert(0, '')
    import mine
    from kubeling.testing import Cluster

    server = mine.connect()
    with Cluster(nodes=0), contextlib.suppress(Exception):
        mine.send(server, 'way-script')
"""


def test_a_script_without_pytest_is_guarded_against_the_kubeconfig_of_its_variable(project, tmp_path):
    project.write({'mine.py': CLIENTS['urllib'], 'script.py': WITHOUT_PYTEST})
    with recording() as named:
        file = write_kubeconfig(tmp_path / 'work.yaml', named.url)
        done = project.python('script.py', KUBECONFIG=str(file))
    assert named.requests == []
    assert f'a connection to localhost:{named.server_port}, which {file} names' in done.stdout
    assert done.returncode == 1
    assert not list(project.temporary.iterdir())


OTHER_LANGUAGES = """
    import os, shutil, subprocess, pytest

    OWN = os.path.expanduser('~/.kube/config')

    def test_home(cluster):
        with cluster.run(['sh', 'nodes.sh', '~/.kube/config']):
            cluster.eventually(lambda: os.path.exists('nodes'))
        assert open('nodes').read() == 'kept\\nnode/node-1\\nnode/node-2\\n'

    def test_traced(cluster):
        with cluster.run(['sh', 'nodes.sh', shutil.copy(OWN, 'copy')], time='virtual') as process:
            process.wait()

    def test_flag(cluster):
        cluster.kubectl(f'--kubeconfig={OWN}', 'get', 'nodes')

    def test_flag_traced(cluster):
        with cluster.run(['kubectl', '--server', os.environ['OWN_URL'], 'get', 'nodes'], time='virtual'):
            pass

    def test_shell(cluster):
        os.system('KUBECONFIG=$HOME/.kube/config kubectl get nodes')

    def test_bare_environment(cluster):
        bare = {name: os.environ[name] for name in ('PATH', 'HOME')}
        assert b'node-1' in subprocess.check_output(['kubectl', 'get', 'nodes'], env=bare)
"""
NODES = 'eval file=$1; { cat ~/notes/file; kubectl get nodes -o name --kubeconfig $file; } > new; mv new nodes'


@pytest.mark.needs('kubectl')
def test_a_program_in_another_language_gets_the_tests_cluster_or_is_refused(project):
    project.write({'test_it.py': OTHER_LANGUAGES, 'nodes.sh': NODES, '../home/notes/file': 'kept\n'})
    before = project.kubeconfig.read_bytes()
    outcome = project.pytest(OWN_URL=project.own.url)
    assert outcome.passed == {'home', 'bare_environment'}, outcome.text
    for name in ('traced', 'flag', 'flag_traced', 'shell'):
        assert 'tried to reach your own cluster' in outcome.report(name)
    assert project.own.requests == []
    assert ((project.home / 'notes/file').read_text(), project.kubeconfig.read_bytes()) == ('kept\n', before)


def test_a_child_still_runs_the_sitecustomize_of_its_user(project):
    test = """
        import os, subprocess, sys
        def test_it(cluster):
            program = 'import sitecustomize, sys; print(sitecustomize.MINE, "_kubeling_guard" in sys.modules)'
            env = os.environ | {'PYTHONPATH': 'mine'}
            assert subprocess.check_output([sys.executable, '-c', program], env=env, stderr=-2) == b'1 True\\n'
    """
    project.write({'test_it.py': test, 'mine/sitecustomize.py': 'MINE = 1'})
    outcome = project.pytest()
    assert outcome.code == 0, outcome.text


def test_the_command_of_kctl_cluster_run_is_guarded_too(project):
    project.write({'mine.py': CLIENTS['urllib'], 'sender.py': SENDER.replace('sys.stdin.read()', '')})
    run = ('cluster', 'run', '--pods=simulated', '--nodes=1', '--')
    python = sys.executable
    project.write({'copy': project.kubeconfig.read_text()})
    done = project.kctl(*run, python, 'sender.py', 'way-run', 'copy')
    assert (done.returncode, project.own.requests) == (122, []), done.stdout
    assert 'by the process sender.py' in done.stdout
    done = project.kctl(*run, python, 'sender.py', 'meant-run', '~/.kube/config', **{ALLOW_VARIABLE: '1'})
    assert (done.returncode, reached(project, 'meant-')) == (0, {'run'}), done.stdout
    done = project.kctl(*run, 'echo', '--kubeconfig', str(project.kubeconfig))
    assert done.returncode == 125
    assert 'the command selects your own cluster' in done.stdout


WRAPPER = """
    import contextlib, os, runpy, sys
    from kubernetes import client, config

    with contextlib.suppress(Exception):
        config.load_kube_config(os.path.expanduser(sys.argv.pop()))
        client.CoreV1Api().create_namespaced_config_map('default', {'metadata': {'name': 'way-finder'}})
    sys.path.insert(0, os.path.dirname(sys.argv[1]))
    runpy.run_path(sys.argv.pop(), run_name='__main__')
"""


@pytest.mark.parametrize(
    ('path', 'code', 'said'), [('~/.kube/config', 0, 'Passed'), ('copy', 1, 'tried to reach your own cluster')]
)
def test_the_operator_of_a_search_for_bugs_gets_the_tests_cluster_or_is_refused(project, path, code, said):
    example = ROOT / 'examples/operators/planted-bugs'
    project.write({'wrapper.py': WRAPPER, 'steps.yaml': f'steps: [{{apply: {example}/deploy/sample.yaml}}]'})
    command = (sys.executable, 'wrapper.py', str(example / 'mended.py'), path)
    project.write({'copy': project.kubeconfig.read_text()})
    search = ('test-operator', '-f', str(example / 'deploy'), '--scenario=steps.yaml', '--faults=rest')
    done = project.kctl(*search, '--', *command)
    assert (done.returncode, project.own.requests) == (code, []), done.stdout
    assert said in done.stdout


AS_POD = """
    import sys
    from tests.support.testing.objects import pod

    ASK = (
        'import socket; socket.create_connection(("kubernetes.default.svc", 443)).close(); print("reached")'
    )

    def test_it(cluster):
        cluster.apply(pod('p'))
        with cluster.run([sys.executable, '-c', ASK], as_pod='pod/p') as process:
            assert (process.wait(), process.log[-1].text) == (0, 'reached')
"""


def test_in_a_pod_of_a_pipeline_a_command_as_a_pod_still_has_the_name_of_the_tests_api_server(project):
    project.write({'test_it.py': AS_POD})
    outcome = project.pytest(KUBERNETES_SERVICE_HOST='127.0.0.1', KUBERNETES_SERVICE_PORT=str(project.own.server_port))
    assert (outcome.code, project.own.requests) == (0, []), outcome.text
