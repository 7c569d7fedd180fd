"""When a stand-in gets a writable layer, and what happens on a node that has no sandbox for one."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from kcore.env import Env
from knode.images.catalogue import program, stand_in
from knode.node.errors import RunError
from knode.pods.paths import PodPaths
from knode.pods.steps.stand_in import StandIn
from knode.pods.steps.step import Container
from knode.runtime.driver import Capabilities, ContainerSpec

EXEC = {'exec': {'command': ['true']}}


@pytest.fixture
def describe(tmp_path):
    async def describe(image, *, has_sandbox, writes='layer', **container):
        """Whether the container gets a layer, and the reasons of its events."""
        driver = SimpleNamespace(capabilities=Capabilities(isolates_fs=has_sandbox))
        state = SimpleNamespace(driver=driver, paths=PodPaths(tmp_path))
        state.paths.work('c').mkdir(parents=True, exist_ok=True)
        step = StandIn(SimpleNamespace(env=Env.real(), stand_in_writes=writes))
        spec, notes = await step(state, Container(container, 'main', image), ContainerSpec('', 'c', 0, (), {}, '/', ''))
        return spec.layer is not None, [note.reason for note in notes]

    return describe


def fallback(name):
    return replace(stand_in(name), is_fallback=True)


async def test_only_stand_ins_get_a_layer_and_a_setting_takes_it_away(describe):
    assert await describe(stand_in('alpine'), has_sandbox=True) == (True, ['ImageStandIn'])
    assert await describe(stand_in('alpine'), has_sandbox=True, writes='machine') == (False, ['ImageStandIn'])
    assert await describe(program('host:/bin/sh'), has_sandbox=True) == (False, [])


@pytest.mark.parametrize(
    ('name', 'container'),
    [
        *((name, {}) for name in ('alpine', 'python', 'curl', 'agnhost')),
        ('nginx', {'command': ['sh']}),
        ('nginx', {'livenessProbe': EXEC}),
        ('nginx', {'lifecycle': {'stopSignal': 'SIGINT', 'preStop': EXEC}}),
    ],
)
async def test_without_a_sandbox_no_fallback_runs_the_commands_of_a_pod(describe, name, container):
    with pytest.raises(RunError, match='--stand-in-writes machine'):
        await describe(fallback(name), has_sandbox=False, **container)
    assert await describe(fallback(name), has_sandbox=False, writes='machine', **container) == (False, [])


async def test_without_a_sandbox_a_server_and_a_requested_stand_in_run_with_a_warning(describe):
    assert await describe(fallback('nginx'), has_sandbox=False) == (False, ['SharedFiles'])
    assert await describe(stand_in('alpine'), has_sandbox=False) == (False, ['ImageStandIn', 'SharedFiles'])


async def test_each_attempt_of_a_stand_in_begins_with_an_empty_layer(describe, tmp_path):
    layer, _ = PodPaths(tmp_path).writable_layer('c')
    layer.mkdir(parents=True)
    (layer / 'written').touch()
    await describe(stand_in('alpine'), has_sandbox=True)
    assert not (layer / 'written').exists()
