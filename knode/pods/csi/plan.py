"""Computes the requests to a CSI driver for a pod's volume. Source: pkg/volume/csi/csi_{mounter,attacher,block}.go.

Irreversible: a volume gets the `fsGroup` only if the pod writes, and after a read of the CSIDriver.
"""

import hashlib
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from kcore.contracts.csi import attachment_name
from kcore.meta.objects import Obj, get_path, name_of, namespace_of, uid_of
from knode.node.errors import VolumeError
from knode.pods.csi.protocol import SINGLE_NODE_MULTI_WRITER, VOLUME_MOUNT_GROUP, encode
from knode.runtime.node_root import KUBELET_DIR

PREFIX = 'csi.storage.k8s.io'
DEVICES = f'{KUBELET_DIR}/plugins/kubernetes.io/csi/volumeDevices'
ACCESS_MODES = {'ReadWriteOnce': 1, 'ReadWriteOncePod': 1, 'ReadOnlyMany': 3, 'ReadWriteMany': 5}
FINER_ACCESS_MODES = ACCESS_MODES | {'ReadWriteOncePod': 6, 'ReadWriteOnce': 7}
"""The CSI access modes for a driver that has the capability SINGLE_NODE_MULTI_WRITER."""


@dataclass(frozen=True, slots=True)
class CsiVolume:
    """A CSI volume that a pod wants."""

    pod: Obj
    volume: Obj
    """The entry in the pod's `volumes`."""
    persistent: Obj | None
    """The PersistentVolume; None for an inline volume."""
    settings: Obj | None = None
    """The spec of the CSIDriver object, if there is one."""

    @property
    def source(self) -> Obj:
        source: Obj = self.persistent['spec']['csi'] if self.persistent else self.volume['csi']
        return source

    @property
    def driver(self) -> str:
        return str(self.source['driver'])

    @property
    def name(self) -> str:
        return name_of(self.persistent) if self.persistent else str(self.volume['name'])

    @property
    def handle(self) -> str:
        return str(self.source['volumeHandle']) if self.persistent else f'csi-{_hash(uid_of(self.pod) + self.name)}'

    @property
    def read_only(self) -> bool:
        """Whether the pod asks for a read-only volume. A PersistentVolume's `readOnly` is only for the attacher."""
        return bool(get_path(self.volume, 'persistentVolumeClaim.readOnly' if self.persistent else 'csi.readOnly'))

    @property
    def is_block(self) -> bool:
        return bool(get_path(self.persistent or {}, 'spec.volumeMode') == 'Block')

    @property
    def lifecycle_mode(self) -> str:
        return 'Persistent' if self.persistent else 'Ephemeral'

    @property
    def needs_attachment(self) -> bool:
        return self.persistent is not None and self.setting('attachRequired') is not False

    @property
    def group(self) -> int | None:
        group: int | None = get_path(self.pod, 'spec.securityContext.fsGroup')
        return group

    def setting(self, name: str) -> object:
        return (self.settings or {}).get(name)

    def check(self) -> None:
        """Raise VolumeError unless the driver serves volumes of this kind. Inline ones need its explicit consent."""
        mode = self.lifecycle_mode
        modes = (self.settings or {}).get('volumeLifecycleModes') or ['Persistent']
        if mode not in modes:
            why = f'only supports {modes}' if self.settings is not None else 'no CSIDriver object'
            raise VolumeError(f'volume mode "{mode}" not supported by driver {self.driver} ({why})')

    def secret(self, field: str) -> tuple[str, str] | None:
        """The name and namespace of a Secret of the source. An inline volume has only those of its pod's namespace."""
        ref = self.source.get(field)
        if not ref:
            return None
        return ref['name'], ref['namespace'] if self.persistent else namespace_of(self.pod)

    def context(self) -> dict[str, str]:
        """The volume's attributes for NodePublishVolume, without tokens."""
        facts = {
            'pod.name': name_of(self.pod),
            'pod.namespace': namespace_of(self.pod),
            'pod.uid': uid_of(self.pod),
            'serviceAccount.name': self.pod['spec'].get('serviceAccountName', ''),
            'ephemeral': 'false' if self.persistent else 'true',
        }
        told = {f'{PREFIX}/{key}': value for key, value in facts.items()} if self.setting('podInfoOnMount') else {}
        return {**self.attributes(), **told}

    def staging_data(self) -> dict[str, str]:
        """The content of the `vol_data.json` beside the staging path."""
        return {'driverName': self.driver, 'volumeHandle': self.handle}

    def target_data(self, node: str) -> dict[str, str]:
        """The content of the `vol_data.json` beside the target path."""
        return self.staging_data() | {
            'attachmentID': attachment_name(self.driver, self.handle, node),
            'nodeName': node,
            'specVolID': self.name,
            'volumeLifecycleMode': self.lifecycle_mode,
        }

    def attributes(self) -> Mapping[str, str]:
        return self.source.get('volumeAttributes') or {}

    def capability(self, of_driver: Collection[int]) -> bytes:
        """The CSI message VolumeCapability for this volume."""
        flags = get_path(self.persistent or {}, 'spec.mountOptions') or ()
        group = str(self.group) if self.group is not None and VOLUME_MOUNT_GROUP in of_driver else ''
        mount = encode((1, self.source.get('fsType', '')), *((2, flag) for flag in flags), (3, group))
        modes = FINER_ACCESS_MODES if SINGLE_NODE_MULTI_WRITER in of_driver else ACCESS_MODES
        access_type = (1, b'') if self.is_block else (2, mount)
        return encode(access_type, (3, encode((1, modes[self._access_modes()[0]]))))

    def gets_group(self, of_driver: Collection[int]) -> bool:
        """Whether the node has to give the files to the pod's `fsGroup`."""
        policy = self.setting('fsGroupPolicy')
        if self.group is None or self.read_only or self.is_block or policy == 'None' or VOLUME_MOUNT_GROUP in of_driver:
            return False
        single = not {'ReadWriteOnce', 'ReadWriteOncePod'}.isdisjoint(self._access_modes())
        return policy == 'File' or (single and bool(self.source.get('fsType')))

    def _access_modes(self) -> list[str]:
        return get_path(self.persistent or {}, 'spec.accessModes') or ['ReadWriteOnce']


def target_path(uid: str, name: str) -> str:
    return f'{KUBELET_DIR}/pods/{uid}/volumes/kubernetes.io~csi/{name}/mount'


def staging_path(driver: str, handle: str) -> str:
    return f'{KUBELET_DIR}/plugins/kubernetes.io/csi/{driver}/{_hash(handle)}/globalmount'


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
