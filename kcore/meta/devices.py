"""The kinds of dynamic resource allocation, and what their users agree on. Pure.

Source: k8s.io/api/resource/v1, k8s.io/dynamic-resource-allocation/resourceclaim.
"""

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, controller_of, get_path, name_of, spec_of, status_of, uid_of

RESOURCE_GROUP = 'resource.k8s.io'
DEVICECLASSES = Resource(RESOURCE_GROUP, 'v1', 'deviceclasses', 'DeviceClass', namespaced=False)
DEVICETAINTRULES = Resource(RESOURCE_GROUP, 'v1', 'devicetaintrules', 'DeviceTaintRule', namespaced=False)
RESOURCECLAIMS = Resource(RESOURCE_GROUP, 'v1', 'resourceclaims', 'ResourceClaim')
RESOURCECLAIMTEMPLATES = Resource(RESOURCE_GROUP, 'v1', 'resourceclaimtemplates', 'ResourceClaimTemplate')
RESOURCESLICES = Resource(RESOURCE_GROUP, 'v1', 'resourceslices', 'ResourceSlice', namespaced=False)

CLAIM_FINALIZER = 'resource.kubernetes.io/delete-protection'
"""The finalizer of a claim that the scheduler has allocated. Only such a claim is deallocated after its last pod."""
POD_CLAIM_NAME = 'resource.kubernetes.io/pod-claim-name'
"""The annotation that names the entry of `spec.resourceClaims` for which a claim was generated."""
EXTENDED_CLAIM = 'resource.kubernetes.io/extended-resource-claim'
"""The annotation of a claim that the scheduler has made for a pod's extended resources."""
CLASS_PREFIX = 'deviceclass.resource.kubernetes.io/'
"""The prefix that turns the name of any DeviceClass into the name of an extended resource."""
OWN_DRIVERS = '.kubeling.dev'
"""The suffix of the driver name for devices that a node declares without naming a driver."""
RESULTS_MAX = 32
"""The most devices of one claim."""


def claim_name(pod: Obj, entry: Obj) -> str | None:
    """The claim behind an entry of `spec.resourceClaims`; None if it is not generated yet, empty if none is needed."""
    if 'resourceClaimName' in entry:
        return str(entry['resourceClaimName'])
    generated = status_of(pod).get('resourceClaimStatuses') or ()
    return next((one.get('resourceClaimName') or '' for one in generated if one['name'] == entry['name']), None)


def extended_claim_name(pod: Obj) -> str:
    """The claim that serves a pod's extended resources; empty if it has none."""
    return str((status_of(pod).get('extendedResourceClaimStatus') or {}).get('resourceClaimName') or '')


def uses_claims(pod: Obj) -> bool:
    return 'resourceClaims' in spec_of(pod) or 'extendedResourceClaimStatus' in status_of(pod)


def claim_names(pod: Obj) -> list[str]:
    """The names of a pod's claims, as far as they are known."""
    if not uses_claims(pod):
        return []
    named = (claim_name(pod, entry) for entry in spec_of(pod).get('resourceClaims') or ())
    return [name for name in dict.fromkeys((*named, extended_claim_name(pod))) if name]


def is_made_for(claim: Obj, pod: Obj) -> bool:
    return (controller_of(claim) or {}).get('uid') == uid_of(pod)


def is_reserved_for(claim: Obj, pod: Obj) -> bool:
    return any(one['uid'] == uid_of(pod) for one in status_of(claim).get('reservedFor') or ())


def reserved_for_entry(pod: Obj) -> Obj:
    """A pod's entry in a claim's `status.reservedFor`."""
    return {'resource': 'pods', 'name': name_of(pod), 'uid': uid_of(pod)}


def results_of(claim: Obj) -> list[Obj]:
    """The devices that are allocated to a claim."""
    return get_path(claim, 'status.allocation.devices.results') or []


def share_of(device: Obj) -> tuple[str, ...]:
    """What identifies an allocated device or a driver's report about it: driver, pool, device and share."""
    return tuple(device.get(key) or '' for key in ('driver', 'pool', 'device', 'shareID'))


def rule_selects(rule: Obj, driver: str, pool: str, device: str) -> bool:
    """Whether a DeviceTaintRule taints a device. A rule without a selector taints none, an empty selector all."""
    selector = spec_of(rule).get('deviceSelector')
    return selector is not None and selector.items() <= {'driver': driver, 'pool': pool, 'device': device}.items()


def tolerates(toleration: Obj, taint: Obj) -> bool:
    """Whether a request's toleration covers a device's taint. Unlike a pod's, one without a key may compare values."""
    return all(toleration.get(key) in {None, '', taint.get(key)} for key in ('key', 'effect')) and (
        toleration.get('operator') == 'Exists' or toleration.get('value', '') == taint.get('value', '')
    )
