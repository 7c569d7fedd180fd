"""VolumeAttachment: a volume on a node."""

from collections.abc import Iterator

from kapi.kinds.base import PlainStrategy
from kapi.kinds.compare import without_fields
from kapi.kinds.core.persistentvolume import check_volume_spec
from kapi.kinds.core.storage_sources import check_driver_name, default_storage_source
from kapi.kinds.field import INT32_MAX, Field
from kapi.kinds.printing import AGE, flag, text
from kapi.kinds.rules import check_tagged_immutable
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import RESET_FOR_STATUS, STATUS_OWNS_NO_METADATA, Invalid
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

_ONE_SOURCE = 'must specify exactly one of inlineVolumeSpec and persistentVolumeName'
_INLINE = 'in the context of inline volumes'


class VolumeAttachmentStrategy(PlainStrategy):
    unconditional_update = False
    returns_deleted_object = True
    status_keeps = RESET_FOR_STATUS
    unowned = STATUS_OWNS_NO_METADATA

    def default(self, obj: Obj) -> None:
        inline = get_path(obj, 'spec.source.inlineVolumeSpec')
        if inline is not None:
            default_storage_source(inline)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        source = obj['spec']['source']
        spec['attacher'].require()
        spec['nodeName'].matches(names.dns_subdomain)
        source.require(_ONE_SOURCE)
        if len(source) > 1:
            source.forbidden(_ONE_SOURCE)
        elif 'inlineVolumeSpec' in source:
            _inline(source['inlineVolumeSpec'])
        elif source:
            source['persistentVolumeName'].require('must specify non empty persistentVolumeName')

    def check_create(self, obj: Field) -> None:
        check_driver_name(obj['spec']['attacher'])
        obj['spec']['source']['persistentVolumeName'].if_set()

    def check_update(self, obj: Field) -> None:
        check_tagged_immutable(obj, 'spec')
        if self.gates.is_enabled(ungated.DECLARATIVE_ERRORS):
            self.check_create(obj)

    def validate_status(self, new: Obj, old: Obj) -> Iterator[Invalid]:
        yield from self.validate(new, old)
        yield from super().validate_status(new, old)

    def check_status(self, status: Field) -> None:
        status['attachmentMetadata'].max_bytes(256 * 1024)
        for error in status.present('attachError', 'detachError'):
            error['message'].max_bytes(1024)
            error['errorCode'].between(0, INT32_MAX)


def _inline(spec: Field) -> None:
    check_volume_spec(spec.holding(without_fields(spec.value, 'storageClassName', 'volumeMode')), '')
    if 'csi' not in spec:
        spec['csi'].required(f'has to be specified {_INLINE}')
    for field in (*spec.present('claimRef', 'nodeAffinity'), *spec.filled('capacity', 'storageClassName')):
        field.forbidden(f'may not be specified {_INLINE}')
    for key, only in (('persistentVolumeReclaimPolicy', 'Retain'), ('volumeMode', 'Filesystem')):
        if spec[key].given and spec.get(key) != only:
            spec[key].forbidden(f'may only be {only} {_INLINE}')


KIND = Kind(
    resource=Resource('storage.k8s.io', 'v1', 'volumeattachments', 'VolumeAttachment', namespaced=False),
    strategy=VolumeAttachmentStrategy(),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Attacher', text('spec.attacher'), format='name', description='Driver that attaches it.'),
        PrinterColumn('PV', text('spec.source.persistentVolumeName'), description='The volume.'),
        PrinterColumn('Node', text('spec.nodeName'), description='The node.'),
        PrinterColumn('Attached', flag('status.attached'), 'boolean', description='Whether it is there.'),
        AGE,
    ),
)
