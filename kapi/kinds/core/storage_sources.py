"""Volume sources that pods and PersistentVolumes share. Source: pkg/apis/core/validation/validation.go."""

import re
from collections.abc import Sequence

from kapi.kinds import formats
from kapi.kinds.base import fill_empty, put_defaults
from kapi.kinds.field import Field
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.objects import Obj

POD_SOURCES = (
    'emptyDir', 'hostPath', 'gitRepo', 'gcePersistentDisk', 'awsElasticBlockStore', 'secret', 'nfs', 'iscsi',
    'glusterfs', 'flocker', 'persistentVolumeClaim', 'rbd', 'cinder', 'cephfs', 'quobyte', 'downwardAPI', 'fc',
    'flexVolume', 'configMap', 'azureFile', 'vsphereVolume', 'photonPersistentDisk', 'portworxVolume', 'azureDisk',
    'storageos', 'projected', 'scaleIO', 'csi', 'ephemeral', 'image',
)  # fmt: skip
PERSISTENT_SOURCES = (
    'hostPath', 'gcePersistentDisk', 'awsElasticBlockStore', 'glusterfs', 'flocker', 'nfs', 'rbd', 'quobyte', 'cephfs',
    'iscsi', 'cinder', 'fc', 'flexVolume', 'azureFile', 'vsphereVolume', 'photonPersistentDisk', 'portworxVolume',
    'azureDisk', 'scaleIO', 'local', 'storageos', 'csi',
)  # fmt: skip
_MISSPELLED = {'cephfs': 'cephFS', 'downwardAPI': 'downwarAPI'}
_REQUIRED = {
    'awsElasticBlockStore': ('volumeID',),
    'azureDisk': ('diskName', 'diskURI'),
    'azureFile': ('secretName', 'shareName'),
    'cephfs': ('monitors',),
    'cinder': ('volumeID',),
    'flexVolume': ('driver',),
    'gcePersistentDisk': ('pdName',),
    'gitRepo': ('repository',),
    'glusterfs': ('endpoints', 'path'),
    'hostPath': ('path',),
    'iscsi': ('targetPortal', 'iqn'),
    'local': ('path',),
    'nfs': ('server', 'path'),
    'photonPersistentDisk': ('pdID',),
    'portworxVolume': ('volumeID',),
    'quobyte': ('volume',),
    'rbd': ('monitors', 'image'),
    'scaleIO': ('gateway', 'system', 'volumeName'),
    'storageos': ('volumeName',),
    'vsphereVolume': ('volumePath',),
}
_DEFAULTS: dict[str, Obj] = {
    'azureDisk': {'cachingMode': 'ReadWrite', 'fsType': 'ext4', 'kind': 'Shared', 'readOnly': False},
    'hostPath': {'type': ''},
    'iscsi': {'iscsiInterface': 'default'},
    'rbd': {'pool': 'rbd', 'user': 'admin', 'keyring': '/etc/ceph/keyring'},
    'scaleIO': {'storageMode': 'ThinProvisioned', 'fsType': 'xfs'},
}
_REMOVED = {
    'cephfs': (28, 31),
    'flocker': (22, 25),
    'glusterfs': (25, 26),
    'photonPersistentDisk': (11, 16),
    'quobyte': (22, 25),
    'rbd': (28, 31),
    'scaleIO': (16, 22),
    'storageos': (22, 25),
}
"""The minor releases that deprecated and removed each driver."""
_HOST_PATH_TYPES = ('', 'BlockDevice', 'CharDevice', 'Directory', 'DirectoryOrCreate', 'File', 'FileOrCreate', 'Socket')
_ISCSI_NAME = re.compile(r'iqn\.\d{4}-\d\d\.[-.a-zA-Z0-9]+:[^,;*&$|\s]+|eui.[a-zA-Z0-9]{16}|naa.[a-zA-Z0-9]{32}')
_HOST_PORT = re.compile(r'(\[[^][]*]|[^][:]*):[^][:]*')
_CSI_SECRETS = (
    'controllerPublishSecretRef',
    'controllerExpandSecretRef',
    'nodePublishSecretRef',
    'nodeExpandSecretRef',
)


def default_storage_source(holder: Obj) -> None:
    for source in holder.keys() & _DEFAULTS:
        fill = put_defaults if source == 'azureDisk' else fill_empty  # only its fields are pointers
        fill(holder[source], **_DEFAULTS[source])


def warn_storage_source(holder: Field) -> None:
    for source in holder.present(*_REMOVED):
        text = 'deprecated in v1.{}, non-functional in v1.{}+'.format(*_REMOVED[source.key])
        (source.named('storageOS') if source.key == 'storageos' else source).warn(text)
    if 'gitRepo' in holder:
        holder['gitRepo'].warn('deprecated in v1.11, and disabled by default in v1.33+')


def only_source(holder: Field, order: Sequence[str]) -> Field | None:
    """The volume source that is set and comes first in `order`. Any other that is set is reported as an error."""
    keys = [key for key in holder.value or () if key in order]
    if not keys:
        holder.required('must specify a volume type')
        return None
    if len(keys) > 1:
        keys.sort(key=order.index)
        for key in keys[1:]:
            holder[_MISSPELLED.get(key, key)].forbidden('may not specify more than 1 volume type')
    return holder[keys[0]]


def check_driver_name(name: Field) -> None:
    if not name.require() and name.gates.is_enabled(ungated.NO_REPEATED_ERRORS):
        return
    name.max_bytes(63)
    name.matches(lambda text: names.dns_subdomain(text.lower()))


def check_storage_source(source: Field, volume_name: str, *, persistent: bool) -> None:
    kind = source.key
    if kind == 'gcePersistentDisk':
        source = source.named('persistentDisk')
    for key in _REQUIRED.get(kind, ()):
        source[key].require()
    for number in source.present('lun', 'partition') if kind != 'fc' or source['targetWWNs'] else ():
        number.between(0, 255, 'must be between 1 and 255, inclusive' if number.key == 'partition' else '')
    match kind:
        case 'hostPath' | 'local' if source['path']:
            source['path'].matches(formats.no_backsteps)
            source['type'].one_of(*_HOST_PATH_TYPES)
        case 'nfs':
            source['path'].matches(formats.absolute_path)
        case 'gitRepo':
            source['directory'].matches(formats.relative_path)
        case 'glusterfs':
            source['endpointsNamespace'].if_set(names.dns_label)
        case 'azureFile' if source['secretNamespace'].given:
            source['secretNamespace'].require()
        case 'csi':
            _csi(source, persistent=persistent)
        case 'cinder' | 'storageos':
            for key in ('name', 'namespace') if persistent else ('name',):
                if 'secretRef' in source:
                    source['secretRef'][key].require()
            for name in source.filled('volumeName', 'volumeNamespace'):
                name.matches(names.dns_label)
        case 'iscsi':
            _iscsi(source, volume_name, persistent=persistent)
        case other if other in _CHECKS:
            _CHECKS[other](source)


def _csi(source: Field, *, persistent: bool) -> None:
    check_driver_name(source['driver'])
    if persistent:
        source['volumeHandle'].require()
    for ref in source.present(*_CSI_SECRETS):
        if ref['name'].require():
            (ref if persistent else source)['name'].holding(ref.get('name')).matches(names.dns_subdomain)
        if persistent:
            ref['namespace'].name(names.dns_label)


def _iscsi(source: Field, volume_name: str, *, persistent: bool) -> None:
    initiator = source['initiatorName'].named('initiatorname')
    for name in (*source.filled('iqn'), *((initiator,) if initiator.given else ())):
        if not _ISCSI_NAME.fullmatch(name.text):
            bare = persistent or name.text.startswith(('iqn', 'eui', 'naa'))
            name.invalid('must be valid format' if bare else 'must be valid format starting with iqn, eui, or naa')
    if source.filled('chapAuthDiscovery', 'chapAuthSession') and 'secretRef' not in source:
        source['secretRef'].required()
    if persistent and 'secretRef' in source:
        source['secretRef']['name'].require()
    portal = source['targetPortal']
    if initiator.given and len(f'{volume_name}:{portal.text}') > 64:
        what = 'Total length of <volume name>:<iscsi.targetPortal>'
        place = portal.named('targetportal') if persistent else source.parent['name']
        place.invalid(f'{what} must be under 64 characters if iscsi.initiatorName is specified.')


def _fibre_channel(source: Field) -> None:
    targets = source['targetWWNs']
    if not source['wwids']:
        targets.require('must specify either targetWWNs or wwids, but not both')
    elif targets:
        targets.invalid('targetWWNs and wwids can not be specified simultaneously')
    if targets and 'lun' not in source:
        source['lun'].required('lun is required if targetWWNs is specified')


def _flocker(source: Field) -> None:
    name = source['datasetName']
    if not name and not source['datasetUUID']:
        source.required('one of datasetName and datasetUUID is required')
    elif name and source['datasetUUID']:
        source.holding('resource').invalid('datasetName and datasetUUID can not be specified simultaneously')
    if '/' in name:
        name.invalid("must not contain '/'")


def _quobyte(source: Field) -> None:
    registry = source['registry']
    pairs = 'must be a host:port pair or multiple pairs separated by commas'
    if not registry.require(pairs):
        return
    if len(source['tenant']) > 64:
        source['tenant'].required('must be a UUID and may not exceed a length of 64 characters')
    elif not all(map(_HOST_PORT.fullmatch, registry.text.split(','))):
        registry.invalid(pairs)


def _flex(source: Field) -> None:
    for option in source['options'].entries():
        if f'.{option.key.partition("/")[0].lower()}'.endswith(('.kubernetes.io', '.k8s.io')):
            option.holding(option.key).invalid('kubernetes.io and k8s.io namespaces are reserved')


def _azure_disk(source: Field) -> None:
    source['cachingMode'].one_of('None', 'ReadOnly', 'ReadWrite')
    source['kind'].one_of('Dedicated', 'Managed', 'Shared')
    managed = source.get('kind') == 'Managed'
    if not source['diskURI'].text.startswith('/subscriptions/' if managed else 'https://'):
        source['diskURI'].unsupported(
            '/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}'
            if managed
            else 'https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd'
        )


_CHECKS = {
    'azureDisk': _azure_disk,
    'fc': _fibre_channel,
    'flexVolume': _flex,
    'flocker': _flocker,
    'quobyte': _quobyte,
}
