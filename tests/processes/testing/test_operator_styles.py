"""Operators in the styles of public projects, each by every way of `cluster.run` and twice in a row.

A server stands for the user's own cluster, and must get no request. A way that cannot work must give the command form,
and that must pass when it is pasted.
"""

import re
import textwrap
from typing import NamedTuple

import pytest

from tests.support.testing.own_cluster import project

__all__ = ['project']

ON_CREATE = "@kopf.on.create('configmaps', labels={'try': 'yes'})"
MARK = f"""
import kopf

{ON_CREATE}
def mark(patch, **_):
    patch.metadata.labels['seen'] = 'yes'
"""
SEEN = "{'metadata': {'labels': {'seen': 'yes'}}}"
PATCH = f"patch_namespaced_config_map(name, 'default', {SEEN})"
STRANGER = f"""
import kopf

{ON_CREATE}
def strange(patch, **_):
    patch.metadata.labels['stranger'] = 'yes'
"""
"""The operator of other tests, which is imported too."""
TESTS = """
import os, sys, pytest
import stranger
{imports}

@pytest.mark.parametrize('turn', [1, 2])
async def test_{name}(cluster, turn):
    async with {run}:
        metadata = {{'name': 'a', 'labels': {{'try': 'yes'}}}}
        await cluster.apply({{'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': metadata}})
        await cluster.eventually('configmap/a', '{{.metadata.labels.seen}}=yes', within='5m')
        await cluster.settles(quiet='5s')
        assert 'stranger' not in (await cluster.get('configmap/a'))['metadata']['labels']
"""


class Style(NamedTuple):
    files: dict[str, str]
    """The first is the entry point."""
    module: str = 'app'
    """The entry point's name for an import; empty if it has none."""
    failing: tuple[str, ...] = ()
    """The tests that cannot work in the test's process."""
    cause: str = ''
    """A pattern for their failures."""


BOTH_WAYS = ('module[1]', 'module[2]', 'file[1]', 'file[2]')
STYLES = {
    'the login of the tutorial': Style(
        {'app.py': f'import kopf, kubernetes\n{ON_CREATE}\ndef mark(name, **_): kubernetes.client.CoreV1Api().{PATCH}'}
    ),
    'a login of its own': Style(
        {
            'app.py': f"""
                import kopf
                @kopf.on.login()
                def login(memo, **others):
                    memo.seen = 'yes'
                    return kopf.login_with_kubeconfig(**others)
                {ON_CREATE}
                def mark(memo, patch, **_):
                    patch.metadata.labels['seen'] = memo.seen
            """
        }
    ),
    'an entry point without handlers': Style(
        {'app.py': 'import shop.handlers', 'shop/__init__.py': '', 'shop/handlers.py': MARK}
    ),
    'handlers two imports away': Style(
        {
            'app.py': 'import kopf, middle\n@kopf.on.startup()\ndef start(**_): pass',
            'middle.py': 'import os, inner\nif os.getenv("NEVER"):\n    import stranger',
            'inner.py': MARK,
        }
    ),
    'a package that finds its modules': Style(
        {
            'shop/main.py': """
                import importlib, pkgutil, shop.parts
                for part in pkgutil.iter_modules(shop.parts.__path__):
                    importlib.import_module(f'shop.parts.{part.name}')
            """,
            'shop/__init__.py': '',
            'shop/parts/__init__.py': '',
            'shop/parts/marks.py': MARK,
        },
        'shop.main',
        BOTH_WAYS,
        'cannot tell whether the handler strange of the module stranger',
    ),
    'an import at the start': Style(
        {'app.py': 'import kopf\n@kopf.on.startup()\ndef start(**_):\n    import late', 'late.py': MARK}
    ),
    'a neighbour': Style({'src/main.py': 'import helper', 'src/helper.py': MARK}, ''),
    'a file named operator': Style({'controller/operator.py': f'from operator import itemgetter\n{MARK}'}, ''),
    'an executor of its own': Style(
        {
            'app.py': f"""
import asyncio, concurrent.futures
{MARK}
@kopf.on.startup()
async def open_pool(memo, **_):
    memo.pool = concurrent.futures.ThreadPoolExecutor(2)
    asyncio.get_running_loop().set_default_executor(memo.pool)
@kopf.on.cleanup()
async def close_pool(memo, **_):
    memo.pool.shutdown()
"""
        }
    ),
    'a kubeconfig loaded at import': Style(
        {
            'app.py': f"""
                import kopf, kubernetes
                kubernetes.config.load_kube_config()
                api = kubernetes.client.CoreV1Api()
                {ON_CREATE}
                def mark(name, **_):
                    api.{PATCH}
            """
        },
        failing=('module[1]', 'module[2]'),
        cause=r'tried to reach your own cluster(?s:.*)app\.py:7',
    ),
    'a blocking client in an async handler': Style(
        {
            'app.py': f"""
                import kopf, kubernetes
                @kopf.on.startup()
                def connect(memo, **_):
                    kubernetes.config.load_kube_config()
                    memo.api = kubernetes.client.CoreV1Api()
                    memo.api.list_node()
                {ON_CREATE}
                async def mark(memo, name, **_):
                    memo.api.{PATCH}
            """
        },
        failing=BOTH_WAYS,
        cause=r'a blocking client would stop .*app\.py:10',
    ),
    'a process in an async handler': Style(
        {
            'app.py': f"""
                import kopf, subprocess
                {ON_CREATE}
                async def mark(name, **_):
                    subprocess.run(['kctl', 'label', 'configmap', name, 'seen=yes'], check=True)
            """
        },
        failing=BOTH_WAYS,
        cause=r"blocks the cluster's event loop at .*app\.py:5",
    ),
    'a client that is kept': Style(
        {
            'app.py': f"""
                import kopf, clients
                from lightkube.resources.core_v1 import ConfigMap
                {ON_CREATE}
                def mark(name, **_):
                    clients.kept().patch(ConfigMap, name, {SEEN})
            """,
            'clients.py': 'import functools, lightkube\nkept = functools.cache(lightkube.Client)',
        },
        failing=('file[2]', 'module[1]', 'module[2]'),
        cause="belongs to an earlier test's cluster.*shared_cluster",
    ),
}
QUICKER = 'import kubeling.testing.deadlock\nkubeling.testing.deadlock.STUCK_LOOKS = 2'


def check(project, style):
    entry = next(iter(style.files))
    project.write({**style.files, 'stranger.py': STRANGER, 'conftest.py': QUICKER})
    by_name = ['-m', style.module] if '.' in style.module else [entry]
    command = f"cluster.run({['kopf', 'run', '-A', *by_name]}, time='virtual', env={{'PYTHONPATH': '.'}})"
    ways = {'command': (command, ''), 'file': (f'cluster.run({entry!r})', '')}
    if style.module:
        ways['module'] = (
            f'cluster.run(__import__("importlib").import_module({style.module!r}))',
            f'import {style.module}',
        )
    for name, (run, imports) in ways.items():
        project.write({f'test_{name}.py': TESTS.format(name=name, run=run, imports=imports)})
    outcome = project.pytest()
    assert project.own.requests == []
    assert outcome.failed == set(style.failing), outcome.text
    assert len(outcome.passed) == 2 * len(ways) - len(style.failing), outcome.text
    for name in style.failing:
        assert re.search(style.cause, outcome.report(name)), outcome.text
        assert "cluster.run(['kopf', 'run', '-A', " in outcome.report(name)
    if style.failing:
        pasted = re.findall(r'E +(cluster\.run\(.*)', outcome.report(style.failing[-1]))[-1]
        project.write({'test_pasted.py': TESTS.format(name='pasted', run=pasted, imports='')})
        assert project.pytest('test_pasted.py -k 1').passed == {'pasted[1]'}, pasted


SAMPLE = 'the login of the tutorial'


def test_the_operator_of_kopfs_tutorial_runs_by_every_way(project):
    check(project, STYLES[SAMPLE])


@pytest.mark.parametrize('style', [name for name in STYLES if name != SAMPLE])
def test_an_operator_runs_by_every_way_or_the_failure_gives_the_command(project, style):
    check(project, STYLES[style])


def test_a_file_keeps_the_handlers_of_its_imports_without_a_test_that_imports_them(project):
    project.write({**STYLES['an entry point without handlers'].files, 'stranger.py': STRANGER})
    project.write({'test_it.py': TESTS.format(name='file', run="cluster.run('app.py')", imports='')})
    assert project.pytest().passed == {'file[1]', 'file[2]'}


PLAIN = f"""
    import signal, time
    from kubernetes import client, config

    def main():
        signal.signal(signal.SIGTERM, lambda *_: exit())
        config.load_kube_config()
        while True:
            for found in client.CoreV1Api().list_namespaced_config_map('default', label_selector='try,!seen').items:
                name = found.metadata.name
                client.CoreV1Api().{PATCH}
            time.sleep(10)
"""


def test_a_function_that_needs_the_main_thread_fails_with_a_command_that_passes(project):
    project.write({'janitor.py': textwrap.dedent(PLAIN), 'stranger.py': ''})
    project.write({'test_it.py': TESTS.format(name='it', run='cluster.run(janitor.main)', imports='import janitor')})
    report = project.pytest('-k 1').report('it[1]')
    assert 'signal only works in main thread' in report
    [pasted] = re.findall(r'E +(cluster\.run\(.*)', report)
    project.write({'test_it.py': TESTS.format(name='it', run=pasted, imports='')})
    assert project.pytest().passed == {'it[1]', 'it[2]'}
    assert project.own.requests == []
