"""Calls to the plugins of DRA drivers, and the CDI files in which they say what a container gets.

Source: k8s.io/kubelet pkg/apis/dra/v1/api.proto; cncf-tags/container-device-interface SPEC.md.
"""

import contextlib
import os
import stat
from collections.abc import Iterator, Mapping
from typing import Any

import structlog
from pydantic import BaseModel, ConfigDict, ValidationError
from pydantic.alias_generators import to_camel

from kcore import goyaml
from kcore.mistakes import describe
from knode.node.errors import DeviceError, NodeError, VolumeError
from knode.pods.csi import protocol
from knode.pods.csi.errors import SHOWN_CHARS_MAX
from knode.pods.csi.plugins import Driver, Plugins
from knode.pods.csi.protocol import all_of, encode, text_of, texts_of
from knode.pods.devices.naming import id_of
from knode.pods.prepared_claims import Claim, Given, Path
from knode.runtime.node_root import NodeRoot

log = structlog.get_logger('knode.devices')

CALL_TIMEOUT_S = 45.0
CDI_DIRECTORIES = ('/etc/cdi', '/var/run/cdi')
"""The directories with CDI files. Of two devices with one name, the one in the later directory counts."""
CDI_BYTES_MAX = 1 << 20
"""The size limit of a CDI file. Pods with devices of a larger file get `FailedPrepareDynamicResources`."""


class _Model(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, extra='allow', coerce_numbers_to_str=True)


class _File(_Model):
    path: str
    host_path: str = ''


class _Mount(_Model):
    host_path: str
    container_path: str
    options: list[str] | None = None


class _Edits(_Model):
    env: list[str] | None = None
    device_nodes: list[_File] | None = None
    mounts: list[_Mount] | None = None


class _Device(_Model):
    name: str
    container_edits: _Edits


class _Spec(_Model):
    kind: str
    devices: list[_Device]
    container_edits: _Edits = _Edits()


Cdi = Mapping[str, tuple[_Edits, _Edits]]
"""The container edits of each CDI device, by `KIND=NAME`: the edits of its whole file, and its own."""


async def registered(plugins: Plugins, name: str) -> Driver:
    """The registered DRA driver with this name. Raises DeviceError."""
    try:
        return await plugins.driver(name, of_devices=True)
    except VolumeError:
        raise DeviceError(f'DRA driver {name} is not registered') from None


async def prepare(root: NodeRoot, driver: Driver, namespace: str, claim: Claim) -> list[Given]:
    """Have a plugin prepare its devices of a claim. Raises DeviceError."""
    try:
        devices = all_of(await _call(root, driver, 'NodePrepareResources', namespace, claim), 1)
        cdi = await _read_cdi(root)
        return [given(driver.name, device, cdi) for device in devices]
    except (VolumeError, OSError) as e:
        raise DeviceError(f'NodePrepareResources: {e}') from e


async def unprepare(root: NodeRoot, driver: Driver, namespace: str, claim: Claim) -> None:
    """Ask a plugin to unprepare its devices of a claim. Raises DeviceError."""
    await _call(root, driver, 'NodeUnprepareResources', namespace, claim)


async def _call(root: NodeRoot, driver: Driver, method: str, namespace: str, claim: Claim) -> bytes:
    """Make a call about one claim, and return the claim's part of the answer."""
    request = encode((1, encode((1, namespace), (2, claim['uid']), (3, claim['name']))))
    try:
        path = f'/k8s.io.kubelet.pkg.apis.dra.{driver.device_service}/{method}'
        entries = all_of(await protocol.call(root, driver.endpoint, path, request, CALL_TIMEOUT_S), 1)
        answers = [b''.join(all_of(entry, 2)) for entry in entries if text_of(entry, 1) == claim['uid']]
        error = answers and text_of(answers[-1], 2 if method == 'NodePrepareResources' else 1)
    except NodeError as e:
        raise DeviceError(f'{method}: {e}') from e
    if not answers:
        raise DeviceError(f'{method} skipped 1 ResourceClaims')
    if error:
        raise DeviceError(f'{method} failed for ResourceClaim {claim["name"]}: {error[:SHOWN_CHARS_MAX]}')
    return answers[-1]


def given(driver: str, device: bytes, cdi: Cdi) -> Given:
    """A device of a plugin's answer, with the edits of its CDI devices. Raises DeviceError, CsiError."""
    ids = texts_of(device, 4)
    unknown = [one for one in ids if one not in cdi]
    if unknown:
        raise DeviceError(f'unresolvable CDI devices {", ".join(unknown)}')
    which = id_of(driver, text_of(device, 2), text_of(device, 3))
    shown = ids[0] if ids else which
    found = Given(id=shown, device=which, requests=texts_of(device, 1), declared=False, env={}, paths=[], ignored=[])
    for edits in (edits for one in ids for edits in cdi[one]):
        found['env'].update(entry.partition('=')[::2] for entry in edits.env or ())
        found['paths'] += _paths(edits)
        found['ignored'] += [name for name, value in (edits.model_extra or {}).items() if value]
    return found


def _paths(edits: _Edits) -> Iterator[Path]:
    for file in edits.device_nodes or ():
        yield Path(source=file.host_path or file.path, target=file.path, read_only=False, is_device=True)
    for mount in edits.mounts or ():
        read_only = 'ro' in (mount.options or ())
        yield Path(source=mount.host_path, target=mount.container_path, read_only=read_only, is_device=False)


async def _read_cdi(root: NodeRoot) -> Cdi:
    files: dict[str, bytes] = {}
    for directory in CDI_DIRECTORIES:
        with contextlib.suppress(FileNotFoundError):
            async with root.open(directory) as opened:
                for name in sorted(os.listdir(opened.pinned)):
                    if name.endswith(('.json', '.yaml')):
                        files[f'{directory}/{name}'] = _content(opened.fd, name)
    return parse_cdi(files)


def _content(directory: int, name: str) -> bytes:
    """The start of a regular file; empty for anything else. A link is not followed, since it could leave the root."""
    try:
        fd = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=directory)
    except OSError as e:
        log.warning('CDI file is unreadable', file=name, err=str(e))
        return b''
    try:
        return os.read(fd, CDI_BYTES_MAX + 1) if stat.S_ISREG(os.fstat(fd).st_mode) else b''
    finally:
        os.close(fd)


def parse_cdi(files: Mapping[str, bytes]) -> Cdi:
    """The devices of CDI files by their paths. As in other runtimes, a broken file hides only its own devices."""
    found: dict[str, tuple[_Edits, _Edits]] = {}
    for path, text in files.items():
        try:
            content: Any = goyaml.load(text) if len(text) <= CDI_BYTES_MAX else 'the file is too large'
            spec = _Spec.model_validate(content)
        except (ValidationError, *goyaml.ERRORS) as e:
            log.warning('CDI file is invalid', file=path, err=describe(e)[:SHOWN_CHARS_MAX])
            continue
        found |= {f'{spec.kind}={one.name}': (spec.container_edits, one.container_edits) for one in spec.devices}
    return found
