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
    'AtomicWriteVolumeUserFields': Gate(None),
    'AuthorizePodWebsocketUpgradeCreatePermission': Gate(35),
    'ClearingNominatedNodeNameAfterBinding': Gate(35, (34, None)),
    'ClusterTrustBundle': Gate(37),
    'ClusterTrustBundleProjection': Gate(None),
    'ComponentFlagz': Gate(36, (36, None)),
    'ComponentStatusz': Gate(36, (36, None)),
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
    'DRASchedulerFilterTimeout': Gate(34),
    'DynamicResourceAllocation': Gate(34, (34, 34)),
    'EmptyDirVolumeMode': Gate(None),
    'EnvFiles': Gate(35, (35, None)),
    'EvictionRequestAPI': Gate(None),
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
    'MatchLabelKeysInPodTopologySpreadSelectorMerge': Gate(34, (34, None)),
    'MaxUnavailableStatefulSet': Gate(37, (35, None)),
    'MutableCSINodeAllocatableCount': Gate(35),
    'MutablePodResourcesForSuspendedJobs': Gate(36, (35, None)),
    'MutableSchedulingDirectivesForSuspendedJobs': Gate(36, (35, None)),
    'MutatingAdmissionPolicy': Gate(36, (33, 35)),
    'NodeDeclaredFeatures': Gate(36, (35, 36)),
    'NominatedNodeNameForExpectation': Gate(35, (34, None)),
    'PersistentVolumeClaimUnusedSinceTime': Gate(37, (36, None)),
    'PodCertificateRequest': Gate(37),
    'PodLevelResources': Gate(34, (33, None)),
    'PodLevelResourcesFixDefaulting': Gate(37, (37, None)),
    'PodLevelResourcesFixKubeletQOSClass': Gate(37),
    'PodObservedGenerationTracking': Gate(34, (33, 34)),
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
    'VolumeAttributesClass': Gate(34),
    'VolumeBindMountOptions': Gate(None),
    'VolumeLimitScaling': Gate(37),
    'WorkloadWithJob': Gate(None),
}
"""Upstream's feature gates, by its names and in alphabetical order."""
GATES |= dict.fromkeys((  # these are open in all releases, so `--feature-gates` accepts Name=true
    'CRDValidationRatcheting', 'CronJobsScheduledAnnotation', 'CustomResourceFieldSelectors',
    'DisableNodeKubeProxyVersion', 'ElasticIndexedJob', 'GracefulNodeShutdown',
    'GracefulNodeShutdownBasedOnPodPriority', 'ImageMaximumGCAge', 'InPlacePodVerticalScaling',
    'JobBackoffLimitPerIndex', 'JobManagedBy', 'JobPodReplacementPolicy', 'JobSuccessPolicy', 'LoadBalancerIPMode',
    'MatchLabelKeysInPodAffinity', 'MatchLabelKeysInPodTopologySpread', 'NodeInclusionPolicyInPodTopologySpread',
    'OrderedNamespaceDeletion', 'PodDeletionCost', 'PodDisruptionConditions', 'PodIndexLabel',
    'PodLifecycleSleepAction', 'PodLifecycleSleepActionAllowZero', 'PodReadyToStartContainersCondition',
    'PodSchedulingReadiness', 'PortForwardWebsockets', 'RecursiveReadOnlyMounts', 'RelaxedDNSSearchValidation',
    'RelaxedEnvironmentVariableValidation', 'RetryGenerateName', 'ServiceAccountTokenJTI',
    'ServiceAccountTokenNodeBinding', 'ServiceAccountTokenPodNodeInfo', 'ServiceTrafficDistribution',
    'SidecarContainers', 'StatefulSetAutoDeletePVC', 'StatefulSetStartOrdinal', 'SupplementalGroupsPolicy',
    'TranslateStreamCloseWebsocketRequests', 'UserNamespacesSupport',
), Gate(0))  # fmt: skip

RULES: dict[str, Gate] = {
    # Objects and their encoding.
    'empty creationTimestamp is omitted': Gate(34),
    'inherited clusters list SelfSubjectReview v1beta1': Gate(33, closes=34),
    'SelfSubjectReview v1beta1 is served': Gate(None),
    'OpenAPI has the parameter shardSelector': Gate(36),
    'OpenAPI names only its own group for shared kinds': Gate(36),
    'metrics.k8s.io has v1': Gate(37),
    # Default objects.
    'leader election by Endpoints has no flow schemas': Gate(34),
    'monitoring may read the metrics of nodes': Gate(34),
    'the role of nodes covers service accounts': Gate(34),
    'default roles cover events.k8s.io': Gate(35),
    'leaders are elected by leases alone': Gate(35),
    'the role of StatefulSets ends with events': Gate(35),
    'the protection of claims may write their status': Gate(36),
    'volume controllers read no Services': Gate(36),
    'the node controller may read leases': Gate(37),
    # Validation, defaults and warnings.
    'a CronJob defaults the status of pod conditions': Gate(34),
    'a resize may lower a memory limit': Gate(34),
    'AppArmor fields are not copied to annotations': Gate(34),
    'autoscalers must name the group of their target': Gate(34),
    'containers have restart policies': Gate(34),
    'errors are shorter': Gate(34),
    'Jobs show SuccessCriteriaMet': Gate(34),
    'more updates take any generateName': Gate(34),
    'pods with their own users have no block devices': Gate(34),
    'settings that a headless Service ignores get a warning': Gate(34),
    'templates of StatefulSets are validated': Gate(34),
    'a pod shows the reason of a failed container': Gate(35),
    'errors are not repeated': Gate(35),
    'errors speak of label keys and bytes': Gate(35),
    'PreferClose gets a warning': Gate(35),
    'quotas with requests above limits get a warning': Gate(35),
    'refused evictions name the condition of the budget': Gate(35),
    'ReplicationControllers take any generateName': Gate(35),
    'ServiceAccounts show no count of secrets': Gate(35),
    'errors match declarative validation': Gate(36),
    'externalIPs get a warning': Gate(36),
    'IngressClasses show the default, and Nodes their architecture': Gate(36),
    'init containers are never restarted for a resize': Gate(36),
    'a status write keeps the claim statuses of a pod': Gate(37),
    'all refused evictions have a cause': Gate(37),
    'device health may name the claim of an extended resource': Gate(37),
    'more errors match declarative validation': Gate(37),
    # Authentication, authorization and admission.
    # Custom resources and CEL.
    'CEL has list extensions': Gate(34),
    'creates under a terminating CRD are forbidden': Gate(34),
    'new CEL expressions may use semver': Gate(34),
    'unknown formats in CRDs get a warning': Gate(34),
    'CRDs have formats for names': Gate(35),
    'errors of CEL rules show the value': Gate(35),
    'new CEL expressions may use list extensions': Gate(35),
    'numbers of custom resources must fit their format': Gate(36),
    'status writes own no metadata of custom resources': Gate(36),
    'CEL has includes()': Gate(37),
    'CRDs show their scope and versions': Gate(37),
    'the cost of CEL rules assumes names of 253 characters': Gate(37),
    'sets of objects in CRDs get a warning': Gate(37),
    'new CEL expressions may use includes()': Gate(None),
    # Controllers and the scheduler.
    'autoscalers show memory in binary units': Gate(34),
    'autoscalers use the requests of the pod': Gate(34),
    'long names of Deployments are cut for their ReplicaSets': Gate(34),
    'StatefulSets wait for available pods to scale down': Gate(34),
    'autoscalers report a missing container': Gate(35),
    'events of StatefulSets begin with a capital': Gate(35),
    'preemption skips nodes that are too small': Gate(34),
    'the scheduler calls a ReadWriteOncePod claim in use': Gate(34),
    'the scheduler names no taints': Gate(34),
    'the scheduler reports that it released no claim': Gate(34, closes=37),
    'devices of unfinished pools are skipped': Gate(35),
    'nodes are scored by their device alternatives': Gate(35),
    'image volumes count for image locality': Gate(36),
    'allocations list each configuration once': Gate(37),
    'errors of selectors name the device': Gate(37),
    'the scheduler reports where it preempts': Gate(37),
    # Nodes.
    'a completed resize is an event': Gate(34),
    'each step of a resize is an event': Gate(35),
    'events of a start do not name the container': Gate(35),
    'tcp_slow_start_after_idle and tcp_notsent_lowat are safe': Gate(37),
    # Devices.
    'device errors match declarative validation': Gate(35),
    'errors in keys of device maps name the map': Gate(36),
    'errors of a capacity range name the default': Gate(37),
    'generated claims block the deletion of their pod': Gate(34, closes=35),
    'slices are selected by pool': Gate(37),
    'uppercase device drivers get a warning': Gate(35),
}
"""Changes that upstream made without a gate. No flag sets them."""
