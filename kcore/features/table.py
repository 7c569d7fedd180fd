"""In which releases of Kubernetes a kind, a field or a rule holds. Numbers are minor releases.

Source: test/compatibility_lifecycle/reference/versioned_feature_list.yaml of each release, and its change log.
"""

from __future__ import annotations

from typing import NamedTuple

RELEASES = {33: '1.33.1', 34: '1.34.3', 35: '1.35.6', 36: '1.36.3', 37: '1.37.1'}
"""The version that a cluster of each release reports."""
OLDEST, NEWEST = min(RELEASES), max(RELEASES)


class Gate(NamedTuple):
    opens: int | None
    """The first release in which the gate is open by default; None if there is none yet."""
    settable: tuple[int, int | None] | None = None
    """The first and the last release in which `--feature-gates` may change it; a last of None means no end yet.

    It is given only if Kubeling works both ways.
    """
    closes: int | None = None
    """The first release in which the gate is closed again."""


GATES = {
    'ClusterTrustBundleProjection': Gate(None),
    'ContainerStopSignals': Gate(None),
    'CoordinatedLeaderElection': Gate(None),
    'CrossNamespaceVolumeDataSource': Gate(None),
    'DeploymentReplicaSetTerminatingReplicas': Gate(35),
    'DRAAdminAccess': Gate(34, (34, 35)),
    'DRAConsumableCapacity': Gate(36, (34, None)),
    'DRADerivedAttributes': Gate(None),
    'DRADeviceBindingConditions': Gate(36, (34, None)),
    'DRADeviceCompatibilityGroups': Gate(None),
    'DRADeviceTaintRules': Gate(37, (37, None)),
    'DRADeviceTaints': Gate(36, (35, None)),
    'DRAExtendedResource': Gate(36, (35, 36)),
    'DRAFractionalCapacityRange': Gate(37, (37, None)),
    'DRAListTypeAttributes': Gate(None),
    'DRANodeAllocatableResources': Gate(None),
    'DRAOptionalNodeOperations': Gate(None),
    'DRAPartitionableDevices': Gate(36, (35, None)),
    'DRAPartitionableDevicesType': Gate(None),
    'DRAPrioritizedList': Gate(34, (34, 36)),
    'DRAResourceClaimDeviceStatus': Gate(0),
    'DRAResourceClaimGranularStatusAuthorization': Gate(36, (36, None)),
    'DynamicResourceAllocation': Gate(34, (34, 34)),
    'HPAConfigurableTolerance': Gate(35, (33, 36)),
    'HPAScaleToZero': Gate(None),
    'ImageVolume': Gate(35),
    'MaxUnavailableStatefulSet': Gate(None),
    'MutableCSINodeAllocatableCount': Gate(35),
    'PodLevelResources': Gate(34, (33, None)),
    'PodObservedGenerationTracking': Gate(34),
    'PreferSameTrafficDistribution': Gate(34),
    'ResourceHealthStatus': Gate(36),
    'SELinuxMount': Gate(None),
    'VolumeAttributesClass': Gate(34),
}
"""Upstream's feature gates, by its names and in alphabetical order."""

RULES: dict[str, Gate] = {
    # Objects and their encoding.
    'empty creationTimestamp is omitted': Gate(34),
    # Default objects.
    # Validation, defaults and warnings.
    # Authentication, authorization and admission.
    # Custom resources and CEL.
    # Controllers and the scheduler.
    # Nodes.
    # Devices.
    'device errors match declarative validation': Gate(35),
    'errors in keys of device maps name the map': Gate(36),
    'errors of a capacity range name the default': Gate(37),
    'generated claims block the deletion of their pod': Gate(34, closes=35),
    'slices are selected by pool': Gate(37),
    'uppercase device drivers get a warning': Gate(35),
}
"""Changes that upstream made without a gate. No flag sets them."""
