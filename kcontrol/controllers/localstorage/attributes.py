"""Gives local volumes the VolumeAttributesClass that their claims name. A directory has no setting that it changes.

A class for this driver applies at once. While the class does not exist, `modifyVolumeStatus` is Pending. For a class of
another driver it is Infeasible.

Source of the status and of event reasons: external-resizer pkg/modifycontroller, external-provisioner.
"""

from collections.abc import Iterable

from kclient.errors import NotFound
from kcontrol.controller import Ctx, Result, Watching, controller, no_keys
from kcontrol.controllers.localstorage.stores import VolumeRefusal
from kcontrol.volumes import ATTRIBUTES_CLASS_FIELD, CURRENT_ATTRIBUTES
from kcore.contracts.localvolumes import DRIVER, store_of
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, VOLUMEATTRIBUTESCLASSES
from kcore.meta.objects import Obj, key_of, name_of, spec_of, status_of
from kcore.meta.quota import attributes_classes
from kcore.meta.times import format_time

_ERROR = 'ModifyVolumeError'


async def check_class(c: Ctx, claim: Obj) -> None:
    """Raise VolumeRefusal unless a new local volume can have the claim's class."""
    name = spec_of(claim).get(ATTRIBUTES_CLASS_FIELD)
    if name:
        try:
            why = _mismatch(await c.client.get(VOLUMEATTRIBUTESCLASSES, name))
        except NotFound as e:
            why = str(e)
        if why:
            raise VolumeRefusal(why)


def _mismatch(found: Obj) -> str:
    driver = found['driverName']
    return '' if driver == DRIVER else f'VolumeAttributesClass {name_of(found)} is for {driver}, not for {DRIVER}'


def _claims_of_class(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return map(key_of, c.indexed(PERSISTENTVOLUMECLAIMS, attributes_classes, name_of(new or old or {})))


@controller(
    'volumemodifier',
    primary=PERSISTENTVOLUMECLAIMS,
    watches=[Watching(VOLUMEATTRIBUTESCLASSES, _claims_of_class), Watching(PERSISTENTVOLUMES, no_keys)],
)
async def modify(c: Ctx, key: str) -> Result | None:
    claim = c.get(PERSISTENTVOLUMECLAIMS, key)
    if claim is None or status_of(claim).get('phase') != 'Bound' or not attributes_classes(claim):
        return None
    volume = c.get(PERSISTENTVOLUMES, claim['spec']['volumeName'])
    if volume is None or not store_of(volume):
        return None
    wanted = claim['spec'].get(ATTRIBUTES_CLASS_FIELD)
    old = status_of(claim)
    others = [x for x in old.get('conditions') or () if x['type'] != _ERROR]
    status = {k: v for k, v in old.items() if k not in ('modifyVolumeStatus', 'conditions')}
    status |= {'conditions': others} if others else {}
    if not wanted or wanted == old.get(CURRENT_ATTRIBUTES):  # done, or taken back
        await c.patch_status(PERSISTENTVOLUMECLAIMS, claim, status)
        return None
    found = c.get(VOLUMEATTRIBUTESCLASSES, wanted)
    if found is None:
        await c.patch_status(PERSISTENTVOLUMECLAIMS, claim, status | _unfinished(wanted, 'Pending'))
        return None
    why = _mismatch(found)
    refused = _unfinished(wanted, 'Infeasible')
    if not why:
        await c.patch(PERSISTENTVOLUMES, volume, {'spec': {ATTRIBUTES_CLASS_FIELD: wanted}}, conditional=False)
        await c.patch_status(PERSISTENTVOLUMECLAIMS, claim, status | {CURRENT_ATTRIBUTES: wanted})
        c.event(claim, 'Normal', 'VolumeModifySuccessful', f'modified volume {name_of(volume)} with vac {wanted}')
    elif not refused.items() <= old.items():
        error = {'type': _ERROR, 'status': 'True', 'lastTransitionTime': format_time(c.now()), 'message': why}
        await c.patch_status(PERSISTENTVOLUMECLAIMS, claim, status | refused | {'conditions': [*others, error]})
        c.event(claim, 'Warning', 'VolumeModifyFailed', why)
    return None


def _unfinished(target: str, state: str) -> Obj:
    return {'modifyVolumeStatus': {'targetVolumeAttributesClassName': target, 'status': state}}
