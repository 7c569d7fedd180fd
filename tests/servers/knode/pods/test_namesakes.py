"""What a node has to say about a pod never reaches another pod of that name, even on the same node."""

import asyncio

from kclient.informer import Informer
from kcore.meta.gvk import PODS
from knode.pods.static.manifest import MIRROR
from knode.pods.static.mirrors import Mirrors
from knode.pods.statuses import StatusQueue
from tests.support.kcontrol.steps import replaced
from tests.support.kcontrol.user import play
from tests.support.kcontrol.workloads import CONTAINERS


def test_the_end_of_a_pod_neither_fails_nor_deletes_its_successor():
    @play('serviceaccount')
    async def _(user):
        old = await user.pod('p')
        await replaced(PODS, 'p').make(user)
        successor = await user.get(PODS, 'p')
        statuses = StatusQueue(user.api, user.plane.env)
        user.plane.start(statuses.run())
        for status in ({'phase': 'Failed'}, {}):
            statuses.push(old, status, finished=True)
            await statuses.sent({old['metadata']['uid']})
        assert await user.get(PODS, 'p') == successor


def test_the_deletion_of_an_orphaned_mirror_spares_a_pod_that_has_taken_its_name():
    @play('serviceaccount')
    async def _(user):
        spec = {'containers': CONTAINERS, 'nodeName': 'n'}
        await user.make(PODS, 'p', {'annotations': {MIRROR: 'of a manifest that is gone'}}, spec=spec)
        informer = Informer(user.api, PODS)
        mirrors = Mirrors(user.api, user.plane.env, informer, StatusQueue(user.api, user.plane.env), lambda: None)
        user.plane.start(informer.run())
        user.plane.start(mirrors.run())
        await informer.synced()
        user.hold(PODS)
        await replaced(PODS, 'p').make(user)
        mirrors.settle()
        await asyncio.sleep(1)
        assert [status for _, status, _ in user.plane.refused] == [409]
        assert await user.has(PODS, 'p')
