"""The package `kubeling`: its reference page, and the page's examples."""

import importlib
import inspect
import re
from pathlib import Path
from typing import Any

import pytest

import kubeling
from kstore.client.watchstream import Owner
from tests.support.kstore.fixtures import LocalStores
from tests.support.paths import ROOT

PAGE = (ROOT / 'docs/python-api.md').read_text()
MODULES = [name for name in kubeling.__all__ if name != '__version__']


def section(module: str) -> str:
    return PAGE.partition(f'\n## `kubeling.{module}`\n')[2].partition('\n## ')[0]


def example(module: str) -> dict[str, Any]:
    names: dict[str, Any] = {}
    exec(section(module).partition('```python\n')[2].partition('```')[0], names)
    return names


@pytest.mark.parametrize('name', MODULES)
def test_the_page_has_exactly_the_names_of_a_module(name: str) -> None:
    module = importlib.import_module(f'kubeling.{name}')
    first_cells = ' '.join(re.findall(r'(?m)^\| (`.*?) \|', section(name)))
    assert sorted(re.findall(r'`(\w+)`', first_cells)) == sorted(module.__all__)
    assert getattr(kubeling, name) is module


async def test_the_examples_of_the_client_the_controller_and_the_fixture_run(cluster: Any) -> None:
    assert await example('client')['node_names'](cluster.kubeconfig) == ['node-1', 'node-2']
    await example('controller')['test_it_counts_the_keys'](cluster)
    await example('testing')['test_a_node_fails'](cluster)


async def test_the_documented_store_example_runs_and_counts(tmp_path: Path) -> None:
    stores = LocalStores(kubeling.store.Env.real(), tmp_path, 1)
    await stores.start(1)
    try:
        host, _, port = stores.addresses[1].rpartition(':')
        assert [await example('store')['count'](host, int(port)) for _ in range(2)] == [1, 2]
    finally:
        await stores.close()


def test_the_page_has_the_signature_of_each_call_of_the_store() -> None:
    store = kubeling.store
    classes = {'client': store.StoreClient, 'store': store.LocalStore}
    classes |= {name.lower(): getattr(store, name) for name in ('Session', 'Lock', 'Election', 'Barrier')}
    calls = {one.__name__: one for one in (*classes.values(), store.connect_to_cluster)}
    for variable, cls in classes.items():
        methods = inspect.getmembers(cls, inspect.isfunction)
        internal = set(dir(Owner))  # what a watch needs of its client
        calls |= {f'{variable}.{name}': one for name, one in methods if name[0] != '_' and name not in internal}
    shown = []
    for name, call in calls.items():
        parameters = [p.replace(annotation=p.empty) for p in inspect.signature(call).parameters.values()]
        shown.append(f'`{name}{inspect.Signature([p for p in parameters if p.name != "self"])}`')
    assert [signature for signature in shown if signature not in section('store')] == []
