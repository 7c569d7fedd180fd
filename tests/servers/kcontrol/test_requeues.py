"""When a key comes back that its reconcile has asked for again."""

import asyncio

import pytest

from kclient.causes import CURRENT
from kcontrol.config import ControlConfig
from kcontrol.controller import Controller, Result
from kcontrol.runner import Runner
from kcore import routine
from kcore.meta.gvk import NAMESPACES


async def test_only_a_routine_pass_rests_while_the_cluster_is_idle(plane, tmp_path):
    results = {'default': Result(10.0), 'kube-system': Result(10.0, settle_s=15.0)}
    passes = dict.fromkeys(results, 0)

    async def count(c, key):
        if key in results:
            passes[key] += 1
        return results.get(key)

    async def run():
        routine.ACTIVITY.set(activity)
        await Runner(plane.admin, plane.env, config, [Controller('counting', NAMESPACES, count)]).run()

    config = ControlConfig(kubeconfig=tmp_path, identity='test')
    activity = routine.Activity()
    plane.start(run())
    await asyncio.sleep(95)
    assert passes == {'default': 10, 'kube-system': 3}
    activity.note_change()
    await asyncio.sleep(1)
    assert passes == {'default': 10, 'kube-system': 4}


async def test_a_repeated_pass_keeps_its_trigger_until_any_new_change_replaces_it(plane, tmp_path):
    versions = []

    async def note(c, key):
        if key == 'default':
            versions.append(CURRENT.get().trigger.rpartition('@')[2])
        return Result(10.0)

    config = ControlConfig(kubeconfig=tmp_path, identity='test')
    first = await plane.admin.get(NAMESPACES, 'default')
    plane.start(Runner(plane.admin, plane.env, config, [Controller('noting', NAMESPACES, note)]).run())
    await asyncio.sleep(15)
    second = await plane.admin.patch(NAMESPACES, 'default', {'metadata': {'labels': {'new': 'yes'}}})
    await asyncio.sleep(1)
    assert versions == [one['metadata']['resourceVersion'] for one in (first, first, second)]


@pytest.mark.parametrize(
    ('workers', 'settings', 'adds_workers', 'begun'),
    [(2, {}, True, 8), (1, {}, True, 1), (2, {'pace': 'kubernetes'}, True, 2), (2, {}, False, 2)],
)
async def test_keys_that_hang_delay_no_others_up_to_a_limit(
    plane, tmp_path, monkeypatch, *, workers, settings, adds_workers, begun
):
    keys = []

    async def hang(c, key):
        keys.append(key)
        await asyncio.Event().wait()

    monkeypatch.setattr('kcontrol.runner.WORKERS_MAX', 8)
    for number in range(10):
        await plane.admin.create(NAMESPACES, {'metadata': {'name': f'n{number}'}})
    config = ControlConfig(kubeconfig=tmp_path, identity='test', **settings)
    hanging = [Controller('hanging', NAMESPACES, hang, workers=workers)]
    plane.start(Runner(plane.admin, plane.env, config, hanging, adds_workers=adds_workers).run())
    await asyncio.sleep(10)
    assert len(keys) == begun
