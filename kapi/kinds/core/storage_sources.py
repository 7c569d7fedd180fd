"""Volume sources that pods and PersistentVolumes share. Source: pkg/apis/core/validation/validation.go."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from kapi.kinds import formats
from kapi.kinds.base import fill_empty
from kapi.kinds.field import Field
from kcore.meta import names
from kcore.meta.objects import Obj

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
    'quobyte': ('registry', 'volume'),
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
_CSI_SECRETS = (
    'controllerPublishSecretRef',
    'controllerExpandSecretRef',
    'nodePublishSecretRef',
    'nodeExpandSecretRef',
)


def default_storage_source(holder: Obj) -> None:
    for source in holder.keys() & _DEFAULTS:
        fill_empty(holder[source], **_DEFAULTS[source])


def warn_storage_source(holder: Field) -> None:
    for source in holder.present(*_REMOVED):
        source.warn('deprecated in v1.{}, non-functional in v1.{}+'.format(*_REMOVED[source.key]))
    if 'gitRepo' in holder:
        holder['gitRepo'].warn('deprecated in v1.11, and disabled by default in v1.33+')


def only_source(holder: Field, others: Collection[str]) -> Field | None:
    """The one child of `holder` that is not among `others`."""
    sources = [holder[key] for key in holder.value or () if key not in others]
    if not sources:
        holder.required('must specify a volume type')
        return None
    for extra in sources[1:]:
        extra.forbidden('may not specify more than 1 volume type')
    return sources[0]


def check_driver_name(name: Field) -> None:
    name.max_bytes(63)
    name.name(lambda text: names.dns_subdomain(text.lower()))


def check_storage_source(source: Field, volume_name: str, *, persistent: bool) -> None:
    for key in _REQUIRED.get(source.key, ()):
        source[key].require()
    for number in source.present('lun', 'partition'):
        number.between(0, 255)
    match source.key:
        case 'hostPath' | 'local':
            source['path'].matches(formats.no_backsteps)
            source['type'].one_of(*_HOST_PATH_TYPES)
        case 'nfs':
            source['path'].optional(formats.absolute_path)
        case 'gitRepo':
            source['directory'].matches(formats.relative_path)
        case 'glusterfs':
            source['endpointsNamespace'].if_set(names.dns_label)
        case 'azureFile' if source['secretNamespace'].given:
            source['secretNamespace'].require()
        case 'csi':
            check_driver_name(source['driver'])
            _secrets(source.present(*_CSI_SECRETS), namespaced=persistent)
            if persistent:
                source['volumeHandle'].require()
        case 'cinder' | 'storageos':
            _secrets(source.present('secretRef'), namespaced=persistent)
            for name in source.filled('volumeName', 'volumeNamespace'):
                name.matches(names.dns_label)
        case 'iscsi':
            _iscsi(source, volume_name)
        case other if other in _CHECKS:
            _CHECKS[other](source)


def _secrets(refs: Iterable[Field], *, namespaced: bool) -> None:
    for ref in refs:
        ref['name'].name()
        if namespaced:
            ref['namespace'].name(names.dns_label)


def _iscsi(source: Field, volume_name: str) -> None:
    for name in (*source.filled('iqn'), *source.present('initiatorName')):
        if not _ISCSI_NAME.fullmatch(name.text):
            name.invalid('must be valid format starting with iqn, eui, or naa')
    if source.filled('chapAuthDiscovery', 'chapAuthSession'):
        source['secretRef'].require()
    portal = source['targetPortal']
    if 'initiatorName' in source and len(f'{volume_name}:{portal.text}') > 64:
        what = 'Total length of <volume name>:<iscsi.targetPortal>'
        portal.invalid(f'{what} must be under 64 characters if iscsi.initiatorName is specified.')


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
    if not source['datasetUUID']:
        name.require('one of datasetName and datasetUUID is required')
    elif name:
        name.invalid('datasetName and datasetUUID can not be specified simultaneously')
    if '/' in name:
        name.invalid("must not contain '/'")


def _quobyte(source: Field) -> None:
    source['tenant'].max_bytes(64)
    if (registry := source['registry']) and not all(':' in pair for pair in registry.text.split(',')):
        registry.invalid('must be a host:port pair or multiple pairs separated by commas')


def _flex(source: Field) -> None:
    for option in source['options'].entries():
        if f'.{option.key.partition("/")[0].lower()}'.endswith(('.kubernetes.io', '.k8s.io')):
            option.holding(option.key).invalid('kubernetes.io and k8s.io namespaces are reserved')


def _azure_disk(source: Field) -> None:
    source['cachingMode'].one_of('None', 'ReadOnly', 'ReadWrite')
    source['kind'].one_of('Dedicated', 'Managed', 'Shared')
    prefix = '/subscriptions/' if source.get('kind') == 'Managed' else 'https://'
    if (uri := source['diskURI']) and not uri.text.startswith(prefix):
        uri.unsupported(f'{prefix}...')


_CHECKS = {
    'azureDisk': _azure_disk,
    'fc': _fibre_channel,
    'flexVolume': _flex,
    'flocker': _flocker,
    'quobyte': _quobyte,
}
