"""The volume types of this node, by their field in a pod's `volumes`. Adding one is a file and a line here."""

from collections.abc import Awaitable, Callable

from knode.pods.volumes.mountable import CONTENT_KINDS
from knode.pods.volumes.types.claim import claim
from knode.pods.volumes.types.content import content
from knode.pods.volumes.types.csi import csi
from knode.pods.volumes.types.empty_dir import empty_dir
from knode.pods.volumes.types.host_path import host_path
from knode.pods.volumes.types.image import image
from knode.pods.volumes.types.nfs import nfs
from knode.pods.volumes.types.volume import Volume

TYPES: dict[str, Callable[[Volume], Awaitable[None]]] = {
    **dict.fromkeys(CONTENT_KINDS, content),
    'emptyDir': empty_dir,
    'hostPath': host_path,
    'persistentVolumeClaim': claim,
    'ephemeral': claim,
    'csi': csi,
    'image': image,
    'nfs': nfs,
}
"""The set-up function of each type. Each is idempotent, and raises VolumeError or OSError with the FailedMount text."""
