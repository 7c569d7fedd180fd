"""The origin of a store, which tells a restored store from the store that its backup came from.

Both have the same name, member ids and addresses, and their logs go on from the same index with different entries.
Members of different origins therefore refuse each other (`kstore.member.histories`).
"""

from kstore.engine.layers import Table
from kstore.state.fsm import StoreFsm

_KEY = b'revision at restore'
"""A row of `Table.META`. Snapshots have it, because it begins with `revision`."""


def record(fsm: StoreFsm) -> None:
    """Make the present state the origin. All members that are restored alike get the same one."""
    fsm.engine.put(Table.META, _KEY, b'restored at entry %d with revision %d' % (fsm.applied_index, fsm.store.revision))


def read(fsm: StoreFsm) -> str:
    """The origin. It is empty for a store that was never restored, or whose restore has recorded none."""
    return (fsm.engine.get(Table.META, _KEY) or b'').decode()
