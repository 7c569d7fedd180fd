"""A pod's prepared claims as its checkpoint keeps them, and which of their devices a container gets. Pure.

Source: pkg/kubelet/cm/dra (GetResources, UpdateAllocatedResourcesStatus).
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple, NotRequired, TypedDict

from kcore.meta.objects import Obj, get_path


class Health(NamedTuple):
    """The health of a device, as a container's status shows it."""

    state: str
    message: str = ''


UNKNOWN = Health('Unknown')


class Path(TypedDict):
    """A device file or a mount that comes with a device."""

    source: str
    target: str
    read_only: bool
    is_device: bool


class Given(TypedDict):
    """A prepared device, with the variables, files and mounts that its container gets."""

    id: str
    """The name in a container's status: the first CDI device, or else that of `naming.id_of`."""
    device: NotRequired[str]
    """The result of `naming.id_of` for a plugin's device. A stored checkpoint may lack it."""
    requests: list[str]
    """The requests of the claim that this device serves; empty for all."""
    declared: bool
    """Whether the node's settings declare the device.

    The paths of a plugin's device lie in the node's root directory.
    """
    env: dict[str, str]
    paths: list[Path]
    ignored: list[str]
    """The container edits that the device's plugin asks for, and that the node does not apply."""


class Claim(TypedDict):
    """A ResourceClaim of a pod, with its prepared devices."""

    entry: str
    """The claim's name in `spec.resourceClaims`; empty for the claim of the pod's extended resources."""
    name: str
    uid: str
    plugins: list[str]
    """The drivers whose plugins may have prepared the claim."""
    devices: list[Given]
    ready: bool


def by_reference(claims: Iterable[Claim], container: Obj) -> Iterator[tuple[str, list[Given]]]:
    """The devices behind each entry of a container's `resources.claims`, with the entry's name in the status."""
    for reference in get_path(container, 'resources.claims') or ():
        request = reference.get('request') or ''
        yield f'claim:{reference["name"]}/{request}'.removesuffix('/'), _serving(claims, reference['name'], request)


def of_container(claims: Iterable[Claim], pod: Obj, container: Obj) -> list[Given]:
    """The devices that a container asks for by its claims and by its extended resources, each once."""
    found = [device for _, devices in by_reference(claims, container) for device in devices]
    for mapping in get_path(pod, 'status.extendedResourceClaimStatus.requestMappings') or ():
        if mapping['containerName'] == container['name']:
            found += _serving(claims, '', mapping['requestName'])
    return list({device['id']: device for device in found}.values())


def _serving(claims: Iterable[Claim], entry: str, request: str) -> list[Given]:
    devices = (device for claim in claims if claim['entry'] == entry for device in claim['devices'])
    return [
        device
        for device in devices
        if not (request and device['requests']) or request in {name.partition('/')[0] for name in device['requests']}
    ]


def environment(devices: Iterable[Given]) -> dict[str, str]:
    """The devices' variables. The values of declared ones are joined with commas; of a plugin's, the last counts."""
    values: dict[str, dict[str, None]] = {}
    for device in devices:
        for name, value in device['env'].items():
            values[name] = (values.get(name, {}) if device['declared'] else {}) | {value: None}
    return {name: ','.join(listed) for name, listed in values.items()}
