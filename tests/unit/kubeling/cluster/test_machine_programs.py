"""Which clusters run programs of the machine, and what their components say to allow them.

No component is started, so nothing needs `OFFLINE`.
"""

import json
import os
from contextlib import ExitStack, nullcontext
from unittest.mock import patch

import pytest

from kapi.config import ApiConfig
from kcore.env import Env
from knode.node.config import NodeConfig
from kubeling.cluster.archives.saved.index import read_settings
from kubeling.cluster.lifecycle import launch
from kubeling.cluster.lifecycle.preparation import layout_for
from kubeling.cluster.lifecycle.start import start_cluster
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.overrides import override
from kubeling.testing import Cluster, UsageError
from kubeling.testing.shape import Shape
from kubeling.testing.site import Site

ENV = Env.real()
SMALL = {'stores': 1, 'nodes': 1, 'pod_network': 'loopback'}


@pytest.fixture(autouse=True)
def _no_variables():
    with patch.dict(os.environ):
        for name in [name for name in os.environ if name.endswith('_MACHINE_PROGRAMS') or '_STAND_IN_' in name]:
            del os.environ[name]
        yield


def start(data, *, in_terminals=False, **given):
    return layout_for(data, override(**SMALL | given), ENV, in_terminals=in_terminals)


def components(layout):
    """The settings of the first API server and of the first node."""
    plan = ClusterPlan(layout, ENV)
    plan.prepare()
    flags = {component.name: component.flags for component in plan.components()}
    return ApiConfig.load(flags['api-1'], prog='api'), NodeConfig.load(flags['node-1'], prog='node')


@pytest.mark.parametrize(
    ('given', 'expected'),
    [
        ({}, 'refuse'),
        ({'machine_programs': 'allow'}, 'allow'),
        ({'stand_in_files': 'machine'}, 'allow'),
        ({'stand_in_writes': 'machine'}, 'allow'),
        ({'stand_in_files': 'machine', 'machine_programs': 'refuse'}, 'refuse'),
    ],
)
def test_a_new_cluster_or_node_runs_programs_of_the_machine_only_on_request(tmp_path, given, expected):
    api, node = components(start(tmp_path, **given))
    assert (api.machine_programs, node.programs) == (expected, expected)
    assert NodeConfig(name='n', kubeconfig='unused', data_dir=tmp_path, **given).programs == expected


@pytest.mark.parametrize(
    ('written', 'expected'),
    [({}, 'allow'), ({'machine_programs': 'allow'}, 'allow'), ({'machine_programs': 'refuse'}, 'refuse')],
)
def test_an_existing_cluster_keeps_its_setting_also_if_it_has_never_recorded_one(tmp_path, written, expected):
    (tmp_path / 'cluster.json').write_text(json.dumps({'stores': 1, **written}))
    assert read_settings(written).machine_programs == expected
    for given in ({}, {'stand_in_files': 'machine'}, {'stand_in_files': 'own'}):
        layout = start(tmp_path, **given)
        assert layout.settings.machine_programs == expected
        layout.save(ENV)


def test_a_cluster_that_allows_them_does_not_override_a_component_that_refuses(tmp_path):
    os.environ['knode_machine_programs'] = 'refuse'  # noqa: SIM112 — a component takes any case
    api, node = components(start(tmp_path, machine_programs='allow'))
    assert (api.machine_programs, node.programs) == ('allow', 'refuse')


def test_the_components_know_the_command_that_allows_them(tmp_path):
    data = tmp_path / 'my cluster'
    for config in components(start(data)):
        assert f"`kctl cluster restart --machine-programs allow --data-dir '{data}'`" in config.machine_programs_remedy
    api, _ = components(start(tmp_path / 'terminals', in_terminals=True))
    assert api.machine_programs_remedy == 'restart each of the three servers with the option --machine-programs allow'


@pytest.mark.parametrize(('more', 'is_said'), [({}, True), ({'machine_programs': 'allow'}, False)])
def test_a_start_says_when_the_stand_ins_stay_confined(tmp_path, monkeypatch, capfd, more, is_said):
    monkeypatch.setattr(launch, 'launched', lambda layout, *_, **__: nullcontext((layout, 0)))
    monkeypatch.setattr(launch, 'wait_until_up', lambda *_: None)
    start(tmp_path).save(ENV)
    start_cluster(tmp_path, override(stand_in_files='machine', **more), ENV, Progress(ENV))
    assert ('Stand-ins stay confined' in capfd.readouterr().err) == is_said


@pytest.mark.parametrize(
    ('options', 'variable', 'expected'),
    [
        ({}, '', 'refuse'),
        ({}, 'allow', 'allow'),
        ({'machine_programs': 'allow'}, '', 'allow'),
        ({'machine_programs': 'refuse'}, 'allow', 'refuse'),
        ({'settings': {'node': {'stand_in_files': 'machine'}}}, '', 'allow'),
    ],
)
async def test_a_test_cluster_with_real_pods_runs_them_only_on_request(options, variable, expected):
    os.environ['KUBELING_MACHINE_PROGRAMS'] = variable
    with ExitStack() as cleanup:
        site = Site(Shape(nodes=1, pods='process', pod_network='loopback', **options), cleanup)
        assert (site.api_config().machine_programs, site.node_config('node-1').programs) == (expected, expected)


async def test_the_nodes_of_a_test_cluster_with_real_pods_share_their_pulls():
    with ExitStack() as cleanup:
        site = Site(Shape(nodes=1, pods='process', pod_network='loopback'), cleanup)
        assert site.node_config('node-1').pull_cache == os.path.expanduser('~/.cache/kubeling/pulls')


def test_a_wrong_keyword_is_a_mistake_of_the_user():
    with pytest.raises(UsageError, match='machine_programs must be "allow" or "refuse"'):
        Cluster(machine_programs='yes')
