"""When a key comes back that its reconcile has asked for again."""

from __future__ import annotations

import asyncio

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
