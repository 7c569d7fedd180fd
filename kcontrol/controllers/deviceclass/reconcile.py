"""Creates a DeviceClass for each driver below kubeling.dev that has a slice. A real driver's chart brings its own."""

import contextlib
from collections.abc import Iterable

from kclient.errors import AlreadyExists
from kcontrol.controller import Ctx, Result, controller
from kcore.meta.devices import DEVICECLASSES, OWN_DRIVERS, RESOURCESLICES
from kcore.meta.objects import Obj, key_of, spec_of


def new_own_slice(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return (key_of(new),) if old is None and new is not None and spec_of(new)['driver'].endswith(OWN_DRIVERS) else ()


@controller('deviceclass', primary=RESOURCESLICES, concerns=new_own_slice)
async def reconcile(c: Ctx, key: str) -> Result | None:
    """Create the DeviceClass for a ResourceSlice's driver.

    An existing class is never changed, so that users can edit it.
    """
    done: set[str] = c.state.setdefault('drivers', set())
    driver = spec_of(c.get(RESOURCESLICES, key) or {}).get('driver')
    if driver and driver not in done:
        selectors = [{'cel': {'expression': f'device.driver == "{driver}"'}}]
        with contextlib.suppress(AlreadyExists):
            await c.create(DEVICECLASSES, {'metadata': {'name': driver.lower()}, 'spec': {'selectors': selectors}})
        done.add(driver)
    return None
