"""The objects of a saved cluster: which of them the file has, and their form in it.

Each is the length of its key and of its JSON, then both, as an API server stores them. Secrets are not encrypted.
"""

import re
import struct
from collections.abc import Iterable, Iterator
from typing import BinaryIO

import orjson

from kapi.storage.cache import REGISTRY, resource_prefix
from kapi.storage.compression import JSON_BYTES_MAX
from kcore.contracts import revocation
from kcore.contracts.clusterset import ROSTER_ANNOTATION
from kcore.contracts.tokensecrets import TOKEN_SECRET_TYPE
from kcore.gojson import with_go_escapes
from kcore.meta.objects import Obj, annotations_of, controller_of, key_of, labels_of, namespace_of, spec_of
from kstore.mvcc.operations import KEY_BYTES_MAX
from kubeling.cluster.archives.saved.parts import Damaged
from kubeling.cluster.machines import keys

LENGTHS = struct.Struct('>HI')
OVERHEAD_BYTES = 1024
"""The bytes that each object counts besides its text, so that one limit also bounds the number of objects."""
ROOM_MAX = 2 << 30
"""The size limit of a saved cluster's unpacked objects, which is the store's usual quota."""
ANONYMOUS = ('ranges',)
"""The stored values that are no API objects, and have no uid."""
_UID = re.compile(r'[-0-9A-Za-z]{1,64}')
_TRANSIENT = frozenset(
    {
        'events',
        'historynotes',
        'masterleases',
        'release',
        'certificates.k8s.io/podcertificaterequests',
    }
)
_OWN = frozenset(
    REGISTRY + key
    for key in (
        'configmaps/kube-public/cluster-info',
        'configmaps/kube-system/extension-apiserver-authentication',
        f'configmaps/kube-system/{revocation.CONFIGMAP}',
        'endpoints/default/kubernetes',
        'endpoints/kube-system/kube-dns',
        'discovery.k8s.io/endpointslices/default/kubernetes',
        'networking.k8s.io/servicecidrs/kubernetes',
    )
)
"""Objects with the cluster's addresses or authority, which each cluster writes for itself."""


def plural_of(key: str) -> str:
    """The resource of a key, as `pods` or `apps/deployments`."""
    return resource_prefix(key)[len(REGISTRY) : -1]


def scrub(key: str, obj: Obj) -> bool:
    """Remove a token Secret's credentials or a Lease's holder.

    Returns False if the whole object belongs to one cluster, and must be left out.
    """
    plural = plural_of(key)
    if plural in _TRANSIENT or key in _OWN or _is_own(plural, obj):
        return False
    if plural == 'secrets' and obj.get('type') == TOKEN_SECRET_TYPE:  # the token controller fills it again
        obj['data'] = {name: text for name, text in (obj.get('data') or {}).items() if name not in {'token', 'ca.crt'}}
    elif plural == 'coordination.k8s.io/leases':  # the next leader need not wait until it expires
        spec_of(obj).pop('holderIdentity', None)
    return True


def _is_own(plural: str, obj: Obj) -> bool:
    match plural:
        case 'secrets':
            has_servers_keys = key_of(obj).startswith(f'{keys.NAMESPACE}/{keys.secret_name("")}')
            return has_servers_keys or obj.get('type') == 'bootstrap.kubernetes.io/token'
        case 'pods':
            return 'kubernetes.io/config.mirror' in annotations_of(obj)
        case 'endpoints':
            return 'endpoints.kubernetes.io/managed-by' in labels_of(obj)
        case 'discovery.k8s.io/endpointslices':
            manager = labels_of(obj).get('endpointslice.kubernetes.io/managed-by', '')
            return manager.endswith(('-controller.k8s.io', '.kubeling.dev')) or ROSTER_ANNOTATION in annotations_of(obj)
        case 'coordination.k8s.io/leases':
            return namespace_of(obj) == 'kube-node-lease'
        case 'certificates.k8s.io/certificatesigningrequests' | 'certificates.k8s.io/clustertrustbundles':
            return str(spec_of(obj).get('signerName')).startswith('kubernetes.io/')
        case 'resource.k8s.io/resourceslices':
            return (controller_of(obj) or {}).get('kind') == 'Node'
    return False


def encode(obj: Obj) -> bytes:
    """The stored form of an object. Its keys keep their order, which tells the API server the release that wrote it."""
    value = orjson.dumps(obj)
    return with_go_escapes(value) if obj.get('kind') == 'ControllerRevision' else value


def write(objects: Iterable[tuple[str, bytes]], out: BinaryIO) -> int:
    """Write keys and values, and return their `Part.room`."""
    room = 0
    for key, value in objects:
        name = key.encode()
        out.write(LENGTHS.pack(len(name), len(value)) + name + value)
        room += len(name) + len(value) + OVERHEAD_BYTES
    return room


def read(source: BinaryIO, room: int) -> Iterator[tuple[str, Obj]]:
    """Yield the keys and objects of a saved cluster.

    Each object has the name of its key, and a uid that is fit for a path. Raises Damaged.
    """
    while lengths := source.read(LENGTHS.size):
        key_size, size = LENGTHS.unpack(lengths.ljust(LENGTHS.size, b'\xff'))
        if key_size > KEY_BYTES_MAX or size > JSON_BYTES_MAX:
            raise Damaged('an object or its key is larger than the store allows')
        room = room - key_size - size - OVERHEAD_BYTES
        if room < 0:
            raise Damaged('the objects are larger than its index says')
        key = source.read(key_size).decode(errors='replace')
        try:
            obj = orjson.loads(source.read(size))
            _check_identity(key, obj)
        except (ValueError, TypeError, LookupError, AttributeError) as e:
            raise Damaged(f'{key} is no object of that name') from e
        yield key, obj


def _check_identity(key: str, obj: Obj) -> None:
    metadata = obj['metadata']
    prefix = resource_prefix(key)
    metadata.pop('resourceVersion', None)
    names = key.removeprefix(prefix).split('/')
    if not key.startswith(REGISTRY) or len(names) > 2 or {'', '.', '..'} & {*names} or '\0' in key:
        raise ValueError(key)
    if plural_of(key) not in ANONYMOUS:
        has_type = isinstance(obj['kind'], str) and isinstance(obj['apiVersion'], str)
        if not (has_type and key == prefix + key_of(obj) and _UID.fullmatch(metadata['uid'])):
            raise ValueError(key)
