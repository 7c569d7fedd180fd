"""A volume's data is deleted only after its claim is gone, and only if its policy is `Delete`.

All claims have the same name, and a finalizer with which this module decides when they go. A file in each volume must
stay until this module lets the claim go under the policy `Delete`.
"""

import asyncio
import random
from collections.abc import Callable
from pathlib import Path

from kcontrol.kinds import STORAGECLASSES
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS as CLAIMS
from kcore.meta.gvk import PERSISTENTVOLUMES as VOLUMES
from kcore.meta.objects import Obj, name_of, status_of, uid_of
from scripts.chaos_runs.guarantees.operations import FINALIZER
from scripts.chaos_runs.guarantees.patience import Patient
from scripts.chaos_runs.guarantees.tally import Tally

CLASS = 'at-once'
CLAIM = 'data'
PAUSE_S_MAX = 1.0
"""The longest pause between two steps, in which a wrong deletion can happen."""


class Volumes:
    """The claims and volumes of one round. Each method raises LabError."""

    def __init__(self, api: Patient, outside: Callable[[str], Path], rng: random.Random, tally: Tally) -> None:
        """outside: gives the path at which this process finds a path of the nodes."""
        self._api = api
        self._outside = outside
        self._rng = rng
        self._tally = tally

    async def install(self) -> None:
        fields = {'provisioner': 'local.kubeling.dev', 'volumeBindingMode': 'Immediate', 'reclaimPolicy': 'Delete'}
        await self._api.create(STORAGECLASSES, {'metadata': {'name': CLASS}, **fields})

    async def run(self, done: asyncio.Event) -> None:
        while not done.is_set():
            await self._use_a_volume()

    async def _use_a_volume(self) -> None:
        """Have a volume provisioned, pass it on to some successors of its claim, and let it go."""
        await self._create_claim()
        claim = await self._api.wait('the binding', CLAIMS, CLAIM, _is_bound)
        volume = await self._api.find(VOLUMES, claim['spec']['volumeName'])
        witness = self._outside(volume['spec']['local']['path']) / 'witness'
        witness.touch()
        await self._delete(claim)
        while witness.exists() and self._rng.random() < 0.6:
            claim = await self._pass_on(volume, claim)
            await self._api.wait('the binding', CLAIMS, CLAIM, lambda found: _is_bound(found) or not witness.exists())
            await self._delete(claim)
        judge_volume(name_of(volume), witness, self._tally)
        await self._let_go(claim)

    async def _pass_on(self, volume: Obj, claim: Obj) -> Obj:
        """Retain a volume while its claim goes. Then give it to a new claim, with the policy `Delete` again."""
        await self._api.change(VOLUMES, volume, {'spec': {'persistentVolumeReclaimPolicy': 'Retain'}})
        await self._let_go(claim)
        await asyncio.sleep(self._rng.choice([0, PAUSE_S_MAX]))
        successor = await self._create_claim(volumeName=name_of(volume))
        spec = {'persistentVolumeReclaimPolicy': 'Delete', 'claimRef': {'uid': uid_of(successor)}}
        await self._api.change(VOLUMES, volume, {'spec': spec})
        self._tally.checked['claims created again'] += 1
        return successor

    async def _create_claim(self, **wanted: str) -> Obj:
        resources = {'requests': {'storage': '1Mi'}}
        spec = {'storageClassName': CLASS, 'accessModes': ['ReadWriteOnce'], 'resources': resources, **wanted}
        mark = {'attempt': f'{self._rng.getrandbits(48):x}'}
        obj = {'metadata': {'name': CLAIM, 'labels': mark, 'finalizers': [FINALIZER]}, 'spec': spec}
        while True:
            claim = await self._api.create(CLAIMS, obj)
            if claim['metadata']['labels'] == mark:
                return claim
            # A server that was frozen has carried out the request for an earlier claim.
            await self._api.delete(CLAIMS, claim)
            await self._let_go(claim)

    async def _delete(self, claim: Obj) -> None:
        """Delete a claim, which its finalizer still keeps."""
        await self._api.delete(CLAIMS, claim)
        await asyncio.sleep(self._rng.uniform(0, PAUSE_S_MAX))

    async def _let_go(self, claim: Obj) -> None:
        await self._api.change(CLAIMS, claim, {'metadata': {'finalizers': None}})
        await self._api.wait_gone(CLAIMS, claim)


def _is_bound(claim: Obj) -> bool:
    return status_of(claim).get('phase') == 'Bound'


def judge_volume(name: str, witness: Path, tally: Tally) -> None:
    """Judge a volume that has always had a claim or the policy `Retain`."""
    tally.checked['volumes checked'] += 1
    if not witness.exists():
        tally.found('volume lost', f'{name} has lost its file')
