"""Deleted claims go when no pod uses them, and the server is asked about that once for all of them."""

import asyncio

from kclient.api import Client
from kcontrol.controllers.volumeprotection.reconcile import CLAIM_FINALIZER
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PODS
from kcore.meta.objects import name_of
from tests.support.plane import Plane, run_virtually

SPEC = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}


def test_one_list_of_pods_releases_all_unused_claims_of_a_namespace(monkeypatch):
    lists = []
    real = Client.list
    monkeypatch.setattr(Client, 'list', lambda self, r, *a, **k: lists.append(r) or real(self, r, *a, **k))

    async def scenario(plane: Plane) -> None:
        volumes = [{'name': 'data', 'persistentVolumeClaim': {'claimName': 'c-7'}}]
        spec = {'nodeName': 'n', 'containers': [{'name': 'c', 'image': 'x'}], 'volumes': volumes}
        await plane.controllers('serviceaccount')
        await asyncio.sleep(1)
        await plane.admin.create(PODS, {'metadata': {'name': 'user', 'namespace': 'default'}, 'spec': spec})
        for n in range(20):
            meta = {'name': f'c-{n}', 'namespace': 'default', 'finalizers': [CLAIM_FINALIZER]}
            await plane.admin.create(PERSISTENTVOLUMECLAIMS, {'metadata': meta, 'spec': SPEC})
        await plane.admin.delete_collection(PERSISTENTVOLUMECLAIMS, 'default')
        await plane.controllers('pvcprotection')
        await asyncio.sleep(5)
        assert [*map(name_of, (await plane.admin.list(PERSISTENTVOLUMECLAIMS)).items)] == ['c-7']
        assert lists.count(PODS) == 1
        await plane.admin.delete(PODS, 'user', 'default', grace_period_s=0)
        await asyncio.sleep(5)
        assert not (await plane.admin.list(PERSISTENTVOLUMECLAIMS)).items

    run_virtually(scenario)
