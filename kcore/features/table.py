"""In which releases of Kubernetes a kind, a field or a rule holds. Numbers are minor releases.

Source: test/compatibility_lifecycle/reference/versioned_feature_list.yaml of each release, and its change log.
"""

from typing import NamedTuple

from kcore.features import ungated

RELEASES = {33: '1.33.1', 34: '1.34.3', 35: '1.35.6', 36: '1.36.3', 37: '1.37.1'}
"""The version that a cluster of each release reports."""
OLDEST_RELEASE = min(RELEASES)
NEWEST = max(RELEASES)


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
    'AllowUnsafeMalformedObjectDeletion': Gate(37, (37, None)),
    'AtomicWriteVolumeUserFields': Gate(None),
    'AuthorizePodWebsocketUpgradeCreatePermission': Gate(35),
    'ClearingNominatedNodeNameAfterBinding': Gate(35, (34, None)),
    'ClusterTrustBundle': Gate(37),
    'ClusterTrustBundleProjection': Gate(37),
    'ComponentFlagz': Gate(36, (36, None)),
    'ComponentStatusz': Gate(36, (36, None)),
    'ConstrainedImpersonation': Gate(36, (35, None)),
    'ContainerRestartRules': Gate(35, (34, None)),
    'ContainerStopSignals': Gate(None),
    'CoordinatedLeaderElection': Gate(None),
    'CRDObservedGenerationTracking': Gate(36, (35, None)),
    'CrossNamespaceVolumeDataSource': Gate(None),
    'CSIServiceAccountTokenSecrets': Gate(35),
    'CSIVolumeHealth': Gate(None),
    'DeploymentReplicaSetTerminatingReplicas': Gate(35, (33, None)),
    'DRAAdminAccess': Gate(34, (34, 35)),
    'DRAConsumableCapacity': Gate(36, (34, None)),
    'DRADerivedAttributes': Gate(None),
    'DRADeviceBindingConditions': Gate(36, (34, None)),
    'DRADeviceCompatibilityGroups': Gate(None),
    'DRADeviceTaintRules': Gate(37, (37, None)),
    'DRADeviceTaints': Gate(36, (35, None)),
    'DRAExtendedResource': Gate(36, (35, 36)),
    'DRAFractionalCapacityRange': Gate(None, (37, None)),
    'DRAListTypeAttributes': Gate(None),
    'DRANodeAllocatableResources': Gate(None),
    'DRAOptionalNodeOperations': Gate(None),
    'DRAPartitionableDevices': Gate(36, (35, None)),
    'DRAPartitionableDevicesType': Gate(None),
    'DRAPrioritizedList': Gate(34, (34, 36)),
    'DRAResourceClaimDeviceStatus': Gate(0),
    'DRAResourceClaimGranularStatusAuthorization': Gate(36, (36, None)),
    'DRASchedulerFilterTimeout': Gate(34, (34, None)),
    'DynamicResourceAllocation': Gate(34, (34, 34)),
    'EmptyDirVolumeMode': Gate(None),
    'EnvFiles': Gate(35, (35, None)),
    'EvictionRequestAPI': Gate(None),
    'ExcludeAdmissionWebhookVirtualResources': Gate(37),
    'ExtendWebSocketsToKubelet': Gate(36),
    'GenericWorkload': Gate(None),
    'GRPCContainerProbeTLS': Gate(None),
    'H2CContainerProbe': Gate(None),
    'HostnameOverride': Gate(35, (34, 36)),
    'HPAConfigurableTolerance': Gate(35, (33, 36)),
    'HPAGeneration': Gate(37),
    'HPAScaleToZero': Gate(37, (36, None)),
    'ImageVolume': Gate(35, (33, 35)),
    'ImageVolumeWithDigest': Gate(None),
    'InPlacePodLevelResourcesVerticalScaling': Gate(36, (35, None)),
    'InPlacePodVerticalScalingInitContainers': Gate(36, (36, 36)),
    'InPlacePodVerticalScalingSchedulerPreemption': Gate(None),
    'KubeletCrashLoopBackOffMax': Gate(35, (33, None)),
    'KubeletEnsureSecretPulledImages': Gate(35, (33, None)),
    'KubeletInUserNamespace': Gate(37, (37, None)),
    'ManifestBasedAdmissionControlConfig': Gate(37, (36, None)),
    'MatchLabelKeysInPodTopologySpreadSelectorMerge': Gate(34, (34, None)),
    'MaxUnavailableStatefulSet': Gate(37, (35, None)),
    'MutableCSINodeAllocatableCount': Gate(35),
    'MutablePodResourcesForSuspendedJobs': Gate(36, (35, None)),
    'MutableSchedulingDirectivesForSuspendedJobs': Gate(36, (35, None)),
    'MutatingAdmissionPolicy': Gate(36, (33, 35)),
    'NodeControllerLeaseCircuitBreaker': Gate(37, (37, None)),
    'NodeDeclaredFeatures': Gate(36, (35, 36)),
    'NominatedNodeNameForExpectation': Gate(35, (34, None)),
    'PersistentVolumeClaimUnusedSinceTime': Gate(37, (36, None)),
    'PodCertificateRequest': Gate(37),
    'PodLevelResources': Gate(34, (33, None)),
    'PodLevelResourcesFixDefaulting': Gate(37, (37, None)),
    'PodLevelResourcesFixKubeletQOSClass': Gate(37),
    'PodObservedGenerationTracking': Gate(34, (33, 34)),
    'PodTopologyLabelsAdmission': Gate(35, (34, None)),
    'PreferSameTrafficDistribution': Gate(34, (33, 34)),
    'PreventStaticPodAPIReferences': Gate(34, (34, 36)),
    'RelaxedServiceNameValidation': Gate(36, (34, 36)),
    'ResourceHealthStatus': Gate(36, (34, None)),
    'ResourceHealthStatusMessage': Gate(36, (36, None)),
    'RestartAllContainersOnContainerExits': Gate(36, (35, None)),
    'SELinuxMount': Gate(37),
    'ServiceCIDRStatusFieldWiping': Gate(36, (36, None)),
    'StorageCapacityScoring': Gate(37, (33, None)),
    'StorageVersionMigrator': Gate(37),
    'StrictIPCIDRValidation': Gate(36, (33, None)),
    'TokenRequestServiceAccountUIDValidation': Gate(34),
    'VolumeAttributesClass': Gate(34),
    'VolumeBindMountOptions': Gate(None),
    'VolumeLimitScaling': Gate(37),
    'WatchList': Gate(34),
    'WatchListCompression': Gate(37, (37, None)),
    'WorkloadWithJob': Gate(None),
}
"""Upstream's feature gates, by its names and in alphabetical order."""
GATES |= dict.fromkeys(
    (  # these are open in all releases, so `--feature-gates` accepts Name=true
        'CRDValidationRatcheting',
        'CronJobsScheduledAnnotation',
        'CustomResourceFieldSelectors',
        'DisableNodeKubeProxyVersion',
        'ElasticIndexedJob',
        'GracefulNodeShutdown',
        'GracefulNodeShutdownBasedOnPodPriority',
        'ImageMaximumGCAge',
        'InPlacePodVerticalScaling',
        'JobBackoffLimitPerIndex',
        'JobManagedBy',
        'JobPodReplacementPolicy',
        'JobSuccessPolicy',
        'LoadBalancerIPMode',
        'MatchLabelKeysInPodAffinity',
        'MatchLabelKeysInPodTopologySpread',
        'MultiCIDRServiceAllocator',
        'NodeInclusionPolicyInPodTopologySpread',
        'OrderedNamespaceDeletion',
        'PodDeletionCost',
        'PodDisruptionConditions',
        'PodIndexLabel',
        'PodLifecycleSleepAction',
        'PodLifecycleSleepActionAllowZero',
        'PodReadyToStartContainersCondition',
        'PodSchedulingReadiness',
        'PortForwardWebsockets',
        'RecursiveReadOnlyMounts',
        'RelaxedDNSSearchValidation',
        'RelaxedEnvironmentVariableValidation',
        'RetryGenerateName',
        'ServiceAccountTokenJTI',
        'ServiceAccountTokenNodeBinding',
        'ServiceAccountTokenPodNodeInfo',
        'ServiceTrafficDistribution',
        'SidecarContainers',
        'StatefulSetAutoDeletePVC',
        'StatefulSetStartOrdinal',
        'SupplementalGroupsPolicy',
        'TranslateStreamCloseWebsocketRequests',
        'UserNamespacesSupport',
    ),
    Gate(0),
)
REMOVED = {
    34: ('ElasticIndexedJob', 'PodDisruptionConditions', 'StatefulSetStartOrdinal'),
    35: ('CronJobsScheduledAnnotation', 'LoadBalancerIPMode', 'PodIndexLabel', 'StatefulSetAutoDeletePVC'),
    36: ('ServiceTrafficDistribution',),
    37: (
        'JobBackoffLimitPerIndex',
        'JobPodReplacementPolicy',
        'JobSuccessPolicy',
        'OrderedNamespaceDeletion',
        'PodLifecycleSleepAction',
        'PodLifecycleSleepActionAllowZero',
        'PreventStaticPodAPIReferences',
        'RelaxedDNSSearchValidation',
        'RetryGenerateName',
        'SidecarContainers',
    ),
}
"""The gates that each release has removed. Their features stay enabled."""

UNGATED_CHANGES = {name: Gate(opens, closes=closes) for name, (opens, closes) in ungated.RELEASES_OF.items()}
"""Changes that upstream made without a gate. No flag sets them."""
