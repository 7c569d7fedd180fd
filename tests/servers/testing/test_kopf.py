"""A kopf operator in the test's process: its handlers, its login and its end."""

import asyncio
import importlib
import sys
import textwrap
import threading

import pytest

from kubeling.testing import UsageError
from tests.support.testing.objects import obj

TRIED = obj('ConfigMap', 'a', metadata={'labels': {'try': 'yes'}})


def marking(label: str) -> str:
    return textwrap.dedent(f"""
        import kopf
        @kopf.on.create('configmaps', labels={{'try': 'yes'}})
        async def {label}(patch, **_):
            patch.metadata.labels['{label}'] = 'yes'
    """)


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Writes modules into a folder of the import path. They and their handlers go with the test."""
    import kopf

    def write_files(files: dict[str, str]) -> None:
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / name).write_text(textwrap.dedent(text))
        importlib.invalidate_caches()

    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    default = kopf.get_default_registry()
    kopf.set_default_registry(type(default)())
    yield write_files
    kopf.set_default_registry(default)
    for name, module in list(sys.modules.items()):
        if str(vars(module).get('__file__')).startswith(str(tmp_path)):
            del sys.modules[name]


async def labels_set_by(cluster, operator, **options) -> set[str]:
    async with cluster.isolated(), cluster.run(operator, **options):
        await cluster.apply(TRIED)
        await cluster.settles(quiet='10s')
        return set((await cluster.get('configmap/a'))['metadata']['labels']) - {'try'}


@pytest.mark.parametrize(
    ('statement', 'labels'),
    [
        ('import shop.first', {'first'}),
        ('from shop import first', {'first'}),
        ('from shop.first import *', {'first'}),
        ('from .second import second', {'second'}),
        ('from . import first, second', {'first', 'second'}),
        ('import shop.first\nif False:\n    from shop import second', {'first'}),
        ('try:\n    from shop import second\nexcept ImportError:\n    pass', {'second'}),
        ('def load():\n    import shop.second\nload()', {'second'}),
        (
            'import importlib\nfor name in "first", "second":\n    importlib.import_module(f"shop.{name}")',
            {'first', 'second'},
        ),
    ],
)
async def test_a_module_has_the_handlers_that_it_imports_and_no_others(shared_cluster, write, statement, labels):
    write({'shop/__init__.py': '', 'shop/first.py': marking('first'), 'shop/second.py': marking('second')})
    write({'shop/main.py': statement})
    for name in ('second', 'first', 'main'):
        module = importlib.import_module(f'shop.{name}')
    assert await labels_set_by(shared_cluster, module) == labels


async def test_a_module_without_handlers_is_refused_and_the_error_names_those_that_it_lacks(shared_cluster, write):
    write({'shop/__init__.py': '', 'shop/first.py': marking('first')})
    importlib.import_module('shop.first')
    with pytest.raises(UsageError, match=r'module shop has no kopf handlers.*does not import shop\.first'):
        await labels_set_by(shared_cluster, sys.modules['shop'])


async def test_two_files_get_their_own_neighbours_of_one_name_in_any_order(shared_cluster, write):
    for name in ('one', 'two'):
        write({f'{name}/main.py': 'import helper', f'{name}/helper.py': marking(name)})
    path = list(sys.path)
    assert [await labels_set_by(shared_cluster, f'{name}/main.py') for name in ('one', 'two', 'one')] == [
        {'one'},
        {'two'},
        {'one'},
    ]
    assert sys.path == path


async def test_a_module_that_the_test_imports_during_a_run_stays_out_of_that_operator(shared_cluster, write):
    write({'one.py': marking('one'), 'two.py': marking('two')})
    one = importlib.import_module('one')
    async with shared_cluster.run(one):
        two = importlib.import_module('two')
    assert [await labels_set_by(shared_cluster, module) for module in (one, two)] == [{'one'}, {'two'}]


async def test_a_handler_of_a_librarys_function_belongs_to_the_module_that_registers_it(shared_cluster, write):
    library = 'async def mark(patch, **_):\n    patch.metadata.labels["mark"] = "yes"'
    handlers = 'import kopf, library\nkopf.on.create("configmaps", labels={"try": "yes"})(library.mark)'
    write({'library.py': library, 'handlers.py': handlers, 'main.py': 'import handlers'})
    write({'other.py': f'import library\n{marking("other")}'})
    found = [await labels_set_by(shared_cluster, file) for file in ('main.py', 'main.py', 'other.py')]
    assert found == [{'mark'}, {'mark'}, {'other'}]


async def test_the_option_namespace_limits_the_operator_to_it(shared_cluster, write):
    write({'app.py': marking('seen')})
    assert await labels_set_by(shared_cluster, 'app.py', namespace='test-*') == {'seen'}
    assert await labels_set_by(shared_cluster, 'app.py', namespace='default') == set()


@pytest.mark.parametrize('login', ['None', "kopf.ConnectionInfo(server='https://kubernetes.default.svc')"])
async def test_a_login_that_needs_a_pod_gets_the_tests_cluster(shared_cluster, write, login):
    write({'app.py': f'{marking("seen")}@kopf.on.login()\nasync def login(**_): return {login}'})
    assert await labels_set_by(shared_cluster, 'app.py') == {'seen'}


async def test_a_login_that_fails_ends_the_test_with_the_command(shared_cluster, write):
    write({'app.py': f'{marking("seen")}@kopf.on.login()\nasync def login(**_): open("/no/token")'})
    with pytest.raises(UsageError, match=r"(?s)/no/token.*'--namespace=default', 'app.py'\].*as_pod"):
        await labels_set_by(shared_cluster, 'app.py', namespaces=['default'])


async def test_what_the_login_has_loaded_ends_with_the_operator(shared_cluster, write):
    from kubernetes.client import Configuration

    write({'app.py': marking('seen')})
    before = Configuration.get_default_copy().host
    async with shared_cluster.run('app.py'):
        await shared_cluster.eventually(lambda: Configuration.get_default_copy().host == shared_cluster.url)
    assert Configuration.get_default_copy().host == before != shared_cluster.url


async def test_a_failed_wait_shows_the_errors_that_kopf_has_caught(shared_cluster, write):
    write({'app.py': f'{marking("seen")}@kopf.on.startup()\nasync def start(**_): 1 / 0'})
    async with shared_cluster.run('app.py'):
        with pytest.raises(
            AssertionError, match=r"(?s)errors of the operator:.*'start'.*division by zero.*cluster\.run"
        ):
            await shared_cluster.eventually(lambda: False)


async def test_a_file_that_exits_fails_the_test_and_spares_the_cluster(shared_cluster, write):
    write({'app.py': 'raise SystemExit(2)'})
    with pytest.raises(UsageError, match=r"(?s)sys\.exit\(2\).*cluster\.run\(\['kopf'"):
        await labels_set_by(shared_cluster, 'app.py')
    assert await shared_cluster.list('nodes')


async def test_the_tests_loop_keeps_its_executor(shared_cluster, write):
    pool = """
        import asyncio, concurrent.futures, kopf
        @kopf.on.startup()
        async def open_pool(memo, **_):
            memo.pool = concurrent.futures.ThreadPoolExecutor(1)
            asyncio.get_running_loop().set_default_executor(memo.pool)
        @kopf.on.cleanup()
        async def close_pool(memo, **_):
            memo.pool.shutdown()
    """
    write({'app.py': pool})
    assert await labels_set_by(shared_cluster, 'app.py') == set()
    assert await asyncio.to_thread(len, 'ab') == 2


# kopf itself warns of the daemon that this test keeps from returning.
@pytest.mark.filterwarnings('ignore:Daemon .* did not exit in time:ResourceWarning')
@pytest.mark.parametrize('decorator', ["kopf.daemon('configmaps')", "kopf.on.event('configmaps')"])
async def test_a_handler_that_never_returns_fails_the_test_and_does_not_hang_it(cluster, write, monkeypatch, decorator):
    monkeypatch.setattr('kubeling.testing.clients.kopf.GRACE_S', 0.1)
    write({'app.py': f'import kopf\n@{decorator}\ndef endless(memo, **_):\n    memo.began.set(); memo.end.wait()'})
    import kopf

    memo = kopf.Memo(began=threading.Event(), end=threading.Event())
    try:
        with pytest.raises(UsageError, match=r'(?s)does not stop: .* still runs at .*app\.py:4.*cluster\.run'):
            async with cluster.run('app.py', memo=memo, namespaces=['default']):
                await cluster.eventually(memo.began.is_set)
    finally:
        memo.end.set()


async def test_a_clean_up_that_fails_for_ever_fails_the_test(shared_cluster, write):
    write({'app.py': 'import kopf\n@kopf.on.cleanup()\nasync def end(**_): 1 / 0'})
    with pytest.raises(UsageError, match=r'(?s)does not stop.*division by zero'):
        await labels_set_by(shared_cluster, 'app.py')


THREAD = """
    import kopf, threading
    @kopf.on.startup()
    def start(memo, **_):
        memo.end = threading.Event()
        memo.thread = threading.Thread(target=memo.end.wait, args=[3600])
        memo.thread.start()
    @kopf.on.cleanup()
    def end(memo, **_):
        memo.end.set()
        memo.thread.join()
"""


async def test_a_wait_names_a_thread_of_the_operator_and_never_does_not_pass_beside_it(shared_cluster, write):
    write({'app.py': THREAD})
    async with shared_cluster.run('app.py'):
        with pytest.raises(UsageError, match=r"(?s)prove nothing.*a thread at \S*app\.py:7.*cluster\.run\(\['kopf'"):
            await shared_cluster.never('configmap/a', within='10m')
        with pytest.raises(AssertionError, match=r'a thread at \S*app\.py:7'):
            await shared_cluster.eventually(lambda: False)


async def test_the_threads_of_libraries_do_not_keep_never_from_passing(shared_cluster, write):
    write({'app.py': 'import asyncio, kopf\n@kopf.on.startup()\nasync def start(**_): await asyncio.to_thread(int)'})
    async with shared_cluster.run('app.py'):
        await shared_cluster.never('configmap/a', within='10m')


@pytest.mark.kubeling(patch_time=True)
async def test_a_file_that_waits_for_the_patched_time_fails_and_does_not_hang(cluster, write, monkeypatch):
    monkeypatch.setattr('kubeling.testing.deadlock.ENDLESS_LOOKS', 12)
    write({'app.py': 'import time\nend = time.time() + 1\nwhile time.time() < end: time.sleep(0.01)'})
    with pytest.raises(UsageError, match=r"(?s)blocks the cluster's event loop at \S*app\.py:3.*cluster\.run"):
        await labels_set_by(cluster, 'app.py')


async def test_a_handler_that_needs_a_pod_fails_at_once_and_names_as_pod(shared_cluster, write):
    start = '@kopf.on.startup()\ndef start(**_): kubernetes.config.load_incluster_config()'
    write({'app.py': f'import kopf, kubernetes\n{start}'})
    with pytest.raises(UsageError, match=r"(?s)host/port is not set.*as_pod='deployment/NAME'"):
        await labels_set_by(shared_cluster, 'app.py')
