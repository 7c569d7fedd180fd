"""Names that the built-in provisioner, the node agents and `kctl` share. `kapi/addons/storage.yaml` has the schema.

A store is a directory of volumes on one machine. A LocalVolume is one volume or snapshot in a store: the provisioner
writes its spec, and a node of that store does the work and writes its status.
"""

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, annotations_of, get_path, labels_of, uid_of

LOCALVOLUMES = Resource('storage.kubeling.dev', 'v1', 'localvolumes', 'LocalVolume', namespaced=False, optional=True)
SNAPSHOTCONTENTS = Resource(
    'snapshot.storage.k8s.io', 'v1', 'volumesnapshotcontents', 'VolumeSnapshotContent', namespaced=False, optional=True
)
DRIVER = 'local.kubeling.dev'
LOCAL_PATH = 'rancher.io/local-path'
"""The name of kind's provisioner. The built-in one answers to it while a pod of the cluster stands for that."""
STORE_KEY = 'storage.kubeling.dev/store'
"""The key for a volume store's id: a label on its nodes, an annotation on its volumes and on claims tied to it."""
CAPACITY_ANNOTATION = 'storage.kubeling.dev/capacity'
"""Annotation of a node: the bytes that the volumes of its store may add up to."""
OWN_ROOT = 'storage.kubeling.dev/own-root'
"""Annotation of a node whose host paths lie in a root directory of its own: the name of the folder that has it."""
SIMULATED_STORE = 'simulated'
"""The id of the volume store of simulated nodes. Its volumes exist only as objects."""


def store_of_node(node: Obj) -> str:
    return labels_of(node).get(STORE_KEY, '')


def store_of(volume_or_claim: Obj) -> str:
    return annotations_of(volume_or_claim).get(STORE_KEY, '')


def directory_of(volume: Obj) -> str:
    """The path of a PersistentVolume on its node; empty for other types."""
    return get_path(volume, 'spec.hostPath.path') or get_path(volume, 'spec.local.path') or ''


def claim_key(volume: Obj) -> str:
    """The key of the claim that a PersistentVolume is reserved for, or empty."""
    ref = get_path(volume, 'spec.claimRef')
    return f'{ref.get("namespace")}/{ref.get("name")}' if ref else ''


def recycling_prefix(volume: Obj) -> str:
    """The start of the names of the LocalVolumes that order a PersistentVolume to be emptied of its last claim."""
    return f'recycle-{uid_of(volume)}-{get_path(volume, "spec.claimRef.uid")}-'


def format_size(size: int) -> str:
    """Format a size in bytes for display, rounded: `20Gi`, `1.5Mi`."""
    power = min(max(size.bit_length() - 1, 0) // 10, 6)
    return f'{round(size / 1024**power, 1):g}{("", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei")[power]}'
