"""`fsGroup` for the volumes that outlive their pod."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING

from kcore.meta.objects import get_path
from knode.localvolumes.store import perform
from knode.node.errors import VolumeError
from knode.pods.volumes.types.volume import Volume

if TYPE_CHECKING:
    from knode.runtime.node_root import Opened


async def apply_group(volume: Volume, path: str, opened: Opened | None = None) -> None:
    """Apply `fsGroup` to a directory. opened: that directory's descriptor, if it lies in the node's root.

    Upstream skips a volume that another pod has mounted (pkg/volume/local); we do only if its root matches.
    """
    context = get_path(volume.pod, 'spec.securityContext') or {}
    if 'fsGroup' not in context or volume.source.get('readOnly'):
        return
    always = context.get('fsGroupChangePolicy') != 'OnRootMismatch' and not _is_mounted(volume, path)
    call = 'give_to_group', opened.pinned if opened else path, context['fsGroup'], always
    (result,) = await perform(call, fds=[opened.fd] if opened else [])
    if 'error' in result:
        raise VolumeError(f'applyFSGroup failed: {result["error"]}')


def _is_mounted(volume: Volume, path: str) -> bool:
    for other in volume.state.paths.root.parent.glob('*/volumes/*'):
        with contextlib.suppress(OSError):  # not a link
            if os.readlink(other) == path:
                return True
    return False
