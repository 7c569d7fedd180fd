"""VolumeAttachment: a volume on a node."""

from __future__ import annotations

from types import MappingProxyType

from kapi.kinds.base import PlainStrategy
from kapi.kinds.core.persistentvolume import check_volume_spec
from kapi.kinds.core.storage_sources import check_driver_name
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, flag, text
from kapi.registry.kind import Col, Kind, Status
from kcore.meta.gvk import Resource

_ONE_SOURCE = 'must specify exactly one of inlineVolumeSpec and persistentVolumeName'
_INLINE = 'in the context of inline volumes'


class VolumeAttachmentStrategy(PlainStrategy):
    first_status = MappingProxyType({'attached': False})
    unconditional_update = False
    returns_deleted_object = True
    status_keeps = ('*',)

    def check(self, obj: Field) -> None:
        spec, source = obj['spec'], obj['spec']['source']
        check_driver_name(spec['attacher'])
        spec['nodeName'].name()
        source.require(_ONE_SOURCE)
        source['persistentVolumeName'].if_set()
        if len(source) > 1:
            source.forbidden(_ONE_SOURCE)
        elif 'inlineVolumeSpec' in source:
            _inline(source['inlineVolumeSpec'])

    def check_update(self, obj: Field) -> None:
        obj.immutable('spec')

    def check_status(self, status: Field) -> None:
        status['attachmentMetadata'].max_bytes(256 * 1024)
        for error in status.present('attachError', 'detachError'):
            error['message'].max_bytes(1024)


def _inline(spec: Field) -> None:
    check_volume_spec(spec, '')
    spec['csi'].require(f'has to be specified {_INLINE}')
    for field in spec.filled('claimRef', 'capacity', 'nodeAffinity', 'storageClassName'):
        field.forbidden(f'may not be specified {_INLINE}')
    for key, only in (('persistentVolumeReclaimPolicy', 'Retain'), ('volumeMode', 'Filesystem')):
        if spec[key] and spec.get(key) != only:
            spec[key].forbidden(f'may only be {only} {_INLINE}')


KIND = Kind(
    resource=Resource('storage.k8s.io', 'v1', 'volumeattachments', 'VolumeAttachment', namespaced=False),
    strategy=VolumeAttachmentStrategy(),
    subresources=(Status(),),
    columns=(
        Col('Attacher', text('spec.attacher'), format='name', description='Driver that attaches it.'),
        Col('PV', text('spec.source.persistentVolumeName'), description='The volume.'),
        Col('Node', text('spec.nodeName'), description='The node.'),
        Col('Attached', flag('status.attached'), 'boolean', description='Whether it is there.'),
        AGE,
    ),
)
