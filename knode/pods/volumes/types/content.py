"""Volumes whose files are made of API objects: `configMap`, `secret`, `downwardAPI`, `projected`."""

import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

from kcore import presence
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.meta.objects import Obj
from knode.node.errors import VolumeError
from knode.node.linux.userns import UserIdMode
from knode.pods import security
from knode.pods.environment import decode_secret, field_value, resource_value
from knode.pods.model import containers_of
from knode.pods.volumes import held, payload
from knode.pods.volumes.payload import File
from knode.pods.volumes.types import trust
from knode.pods.volumes.types.volume import Volume

DEFAULT_MODE = 0o644
POD_BYTES_MAX = 64 << 20
FILE_BYTES_MIN = 4096
"""The least size that a file counts toward `POD_BYTES_MAX`, the limit of all of a pod's volumes of API objects."""
_CREDENTIAL_SOURCES = ('serviceAccountToken', 'clusterTrustBundle', 'podCertificate')
_CREDENTIAL_PATHS = ('path', 'credentialBundlePath', 'keyPath', 'certificateChainPath')


async def content(volume: Volume) -> None:
    mode = int(volume.source.get('defaultMode', DEFAULT_MODE))
    files = dict[str, File]()
    name = volume.spec['name']
    size = 0
    bytes_left = POD_BYTES_MAX - sum(volume.sizes.values()) + volume.sizes.get(name, 0)
    sources = (volume.source.get('sources') or ()) if volume.type == 'projected' else [volume.spec]
    for index, source in enumerate(sources):
        found = await _source(volume, source, index, mode)
        size += sum(max(len(file.content), FILE_BYTES_MIN) for file in found.values())
        if size > bytes_left:
            raise VolumeError(f"the pod's ConfigMap, Secret and projected volumes exceed {POD_BYTES_MAX >> 20} MiB")
        files |= found
    volume.sizes[name] = size
    volume.state.volume_files[name] = tuple(files)
    env = volume.host.env
    stamp = f'{env.clock.wall():%Y_%m_%d_%H_%M_%S}.{int(env.new_uid()[:8], 16)}'
    nested = volume.nested.get(name, ())
    root_mode = 0o1777 if volume.type in held.KINDS else 0o777  # upstream has a new tmpfs, or an emptyDir
    write = partial(payload.write, payload=files, stamp=stamp, gid=volume.gid, nested=nested, mode=root_mode)
    volume.unwritten.pop(volume.path, None)
    home = _in_memory(volume, volume.path) if volume.type in held.KINDS else volume.path
    if home:
        await volume.host.env.disk.sync_soon(write, home)
    else:
        volume.unwritten[volume.path] = write


def _in_memory(volume: Volume, path: Path) -> Path | None:
    """The directory to write to for `path`, in memory if possible; None if the next sandbox will hold the volume."""
    inside = held.reach(volume.state, path)
    if inside:
        return inside
    is_made = presence.is_symlink(path) or presence.exists(path / '..data')
    if not is_made and held.is_possible(volume.host, volume.state):
        return None
    memory = volume.host.memory.directory(volume.state.uid)
    home = memory / path.name if memory else path
    if presence.is_dir(path, follow_symlinks=False):  # an agent without memory has made it, and containers see it
        return path
    if not presence.is_symlink(path) or Path(os.readlink(path)) != home:
        path.unlink(missing_ok=True)
        if memory:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.symlink_to(home)
    return home


async def _source(volume: Volume, source: Obj, index: int, mode: int) -> dict[str, File]:
    """The files of one source of a projected volume, by path. Source: pkg/volume/projected, collectData."""
    namespace = volume.pod['metadata']['namespace']
    if 'configMap' in source:
        ref = source['configMap']
        found = await volume.read(CONFIGMAPS, ref['name'], namespace)
        data = {k: v.encode() for k, v in ((found or {}).get('data') or {}).items()}
        data |= {k: decode_secret(v) for k, v in ((found or {}).get('binaryData') or {}).items()}
        return _items(ref, data, found, f'configmap "{ref["name"]}"', mode)
    if 'secret' in source:
        ref = source['secret']
        name = ref.get('secretName') or ref.get('name')  # a secret volume has the first, a projection the second
        found = await volume.read(SECRETS, name, namespace)
        data = {k: decode_secret(v) for k, v in ((found or {}).get('data') or {}).items()}
        return _items(ref, data, found, f'secret "{name}"', mode)
    if 'downwardAPI' in source:
        return _downward(volume, source['downwardAPI'], mode)
    if 'serviceAccountToken' in source:
        ref = source['serviceAccountToken']
        token = await volume.tokens.get(
            volume.pod, ref.get('audience') or '', int(ref.get('expirationSeconds') or 3600)
        )
        data = {ref['path']: token.encode()}
    elif 'clusterTrustBundle' in source:
        data = await trust.trust_bundle(volume, source['clusterTrustBundle'])
    elif 'podCertificate' in source:
        data = await trust.pod_certificate(volume, source['podCertificate'], index)
    else:
        raise VolumeError(f'projected source {next(iter(source), "")} is not supported by this node')
    ids = volume.state.driver.capabilities.ids
    return {payload.check_path(path): _credential_file(volume.pod, part, mode, ids) for path, part in data.items()}


def _downward(volume: Volume, source: Obj, mode: int) -> dict[str, File]:
    facts = volume.host.downward(volume.state.address)
    found = {}
    for item in source.get('items') or ():
        ref = item.get('fieldRef')
        if ref:
            text = field_value(volume.pod, ref['fieldPath'], facts)
        else:
            ref = item['resourceFieldRef']
            text = resource_value(volume.pod, {}, ref, facts)
        found[payload.check_path(item['path'])] = File(text.encode(), int(item.get('mode', mode)))
    return found


def _credential_file(pod: Obj, content: bytes, mode: int, ids: UserIdMode | None) -> File:
    """The file of a token, key or certificate, readable only by the pod's user or group if it names one.

    Source: pkg/volume/projected/projected.go.
    """
    user = _only_user(pod) if ids is not UserIdMode.RANGE else None  # there the file stays root's
    grouped = 'fsGroup' in (pod['spec'].get('securityContext') or {})
    owner = user if os.geteuid() == 0 and ids is not UserIdMode.TRACED else None
    return File(content, 0o600 if grouped or user is not None else mode, owner)


def _only_user(pod: Obj) -> int | None:
    """The `runAsUser` of the pod's containers, if all have the same."""
    users = {security.merged(pod, c).get('runAsUser') for c, _ in containers_of(pod['spec'])}
    return users.pop() if len(users) == 1 else None


def credential_users(pod: Obj, volume: Obj) -> dict[str, int]:
    """The files of a volume that belong to the pod's user, by their paths in it."""
    user = _only_user(pod)
    if not user:
        return {}
    sources = (volume.get('projected') or {}).get('sources') or ()
    refs = [source[kind] for source in sources for kind in _CREDENTIAL_SOURCES if kind in source]
    return {ref[field]: user for ref in refs for field in _CREDENTIAL_PATHS if ref.get(field)}


def _items(ref: Obj, data: Mapping[str, bytes], found: Any, what: str, mode: int) -> dict[str, File]:
    if found is None:
        if ref.get('optional'):
            return {}
        raise VolumeError(f'{what} not found')
    items = ref.get('items')
    if items is None:
        return {payload.check_path(k): File(v, mode) for k, v in data.items()}
    result = {}
    for item in items:
        if item['key'] not in data:
            if ref.get('optional'):
                continue
            words = (
                'references non-existent secret'
                if what.startswith('secret ')
                else 'configmap references non-existent config'
            )
            raise VolumeError(f'{words} key: {item["key"]}')
        result[payload.check_path(item['path'])] = File(data[item['key']], int(item.get('mode', mode)))
    return result
