# The default roles of Kubernetes for its controllers' service accounts. kapi/authz/policy.py describes the format.
system:controller:attachdetach-controller:
  subjects: [ServiceAccount/attachdetach-controller]
  rules:
    - {verbs: [list, watch], apiGroups: [''], resources: [persistentvolumeclaims, persistentvolumes]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [patch, update], apiGroups: [''], resources: [nodes/status]}
    - {verbs: [list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
    - {verbs: [create, delete, get, list, watch], apiGroups: [storage.k8s.io], resources: [volumeattachments]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [csidrivers]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [csinodes]}
system:controller:certificate-controller:
  subjects: [ServiceAccount/certificate-controller]
  rules:
    - {verbs: [delete, get, list, watch], apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests]}
    - {verbs: [update], apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/approval,
       certificatesigningrequests/status]}
    - {verbs: [approve], apiGroups: [certificates.k8s.io], resources: [signers], resourceNames:
       [kubernetes.io/kube-apiserver-client-kubelet]}
    - {verbs: [sign], apiGroups: [certificates.k8s.io], resources: [signers], resourceNames:
       [kubernetes.io/kube-apiserver-client, kubernetes.io/kube-apiserver-client-kubelet, kubernetes.io/kubelet-serving,
       kubernetes.io/legacy-unknown]}
    - {verbs: [create], apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:clusterrole-aggregation-controller:
  subjects: [ServiceAccount/clusterrole-aggregation-controller]
  rules:
    - {verbs: [escalate, get, list, patch, update, watch], apiGroups: [rbac.authorization.k8s.io], resources:
       [clusterroles]}
system:controller:cronjob-controller:
  subjects: [ServiceAccount/cronjob-controller]
  rules:
    - {verbs: [get, list, update, watch], apiGroups: [batch], resources: [cronjobs]}
    - {verbs: [create, delete, get, list, patch, update, watch], apiGroups: [batch], resources: [jobs]}
    - {verbs: [update], apiGroups: [batch], resources: [cronjobs/status]}
    - {verbs: [update], apiGroups: [batch], resources: [cronjobs/finalizers]}
    - {verbs: [delete, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:daemon-set-controller:
  subjects: [ServiceAccount/daemon-set-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [apps, extensions], resources: [daemonsets]}
    - {verbs: [update], apiGroups: [apps, extensions], resources: [daemonsets/status]}
    - {verbs: [update], apiGroups: [apps, extensions], resources: [daemonsets/finalizers]}
    - {verbs: [list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [create, delete, list, patch, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create], apiGroups: [''], resources: [pods/binding]}
    - {verbs: [create, delete, get, list, patch, update, watch], apiGroups: [apps], resources: [controllerrevisions]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:deployment-controller:
  subjects: [ServiceAccount/deployment-controller]
  rules:
    - {verbs: [get, list, update, watch], apiGroups: [apps, extensions], resources: [deployments]}
    - {verbs: [update], apiGroups: [apps, extensions], resources: [deployments/status]}
    - {verbs: [update], apiGroups: [apps, extensions], resources: [deployments/finalizers]}
    - {verbs: [create, delete, get, list, patch, update, watch], apiGroups: [apps, extensions], resources:
       [replicasets]}
    - {verbs: [get, list, update, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:device-taint-eviction-controller:
  if: DRADeviceTaints
  subjects: [ServiceAccount/device-taint-eviction-controller]
  rules:
    - {verbs: [delete, get, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [patch, update], apiGroups: [''], resources: [pods/status]}
    - {verbs: [get, list, watch], apiGroups: [resource.k8s.io], resources: [resourceclaims]}
    - {verbs: [get, list, watch], apiGroups: [resource.k8s.io], resources: [resourceslices]}
    - {verbs: [get, list, watch], apiGroups: [resource.k8s.io], resources: [deviceclasses]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
    - {verbs: [patch, update], apiGroups: [resource.k8s.io], resources: [devicetaintrules/status],
       if: DRADeviceTaintRules}
    - {verbs: [get, list, watch], apiGroups: [resource.k8s.io], resources: [devicetaintrules], if: DRADeviceTaintRules}
system:controller:disruption-controller:
  subjects: [ServiceAccount/disruption-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [apps, extensions], resources: [deployments]}
    - {verbs: [get, list, watch], apiGroups: [apps, extensions], resources: [replicasets]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [replicationcontrollers]}
    - {verbs: [get, list, watch], apiGroups: [policy], resources: [poddisruptionbudgets]}
    - {verbs: [get, list, watch], apiGroups: [apps], resources: [statefulsets]}
    - {verbs: [update], apiGroups: [policy], resources: [poddisruptionbudgets/status]}
    - {verbs: [patch, update], apiGroups: [''], resources: [pods/status]}
    - {verbs: [get], apiGroups: ['*'], resources: ['*/scale']}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:endpoint-controller:
  subjects: [ServiceAccount/endpoint-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [pods, services]}
    - {verbs: [create, delete, get, list, update, watch], apiGroups: [''], resources: [endpoints]}
    - {verbs: [create], apiGroups: [''], resources: [endpoints/restricted]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:endpointslice-controller:
  subjects: [ServiceAccount/endpointslice-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [nodes, pods, services]}
    - {verbs: [update], apiGroups: [''], resources: [services/finalizers]}
    - {verbs: [create, delete, get, list, update, watch], apiGroups: [discovery.k8s.io], resources: [endpointslices]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:endpointslicemirroring-controller:
  subjects: [ServiceAccount/endpointslicemirroring-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [endpoints, services]}
    - {verbs: [update], apiGroups: [''], resources: [services/finalizers]}
    - {verbs: [update], apiGroups: [''], resources: [endpoints/finalizers]}
    - {verbs: [create, delete, get, list, update, watch], apiGroups: [discovery.k8s.io], resources: [endpointslices]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:ephemeral-volume-controller:
  subjects: [ServiceAccount/ephemeral-volume-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [update], apiGroups: [''], resources: [pods/finalizers]}
    - {verbs: [create, get, list, watch], apiGroups: [''], resources: [persistentvolumeclaims]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:expand-controller:
  subjects: [ServiceAccount/expand-controller]
  rules:
    - {verbs: [get, list, patch, update, watch], apiGroups: [''], resources: [persistentvolumes]}
    - {verbs: [patch, update], apiGroups: [''], resources: [persistentvolumeclaims/status]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [persistentvolumeclaims]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
    - {verbs: [get], apiGroups: [''], resources: [services], unless: volume controllers read no Services}
system:controller:generic-garbage-collector:
  subjects: [ServiceAccount/generic-garbage-collector]
  rules:
    - {verbs: [delete, get, list, patch, update, watch], apiGroups: ['*'], resources: ['*']}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:horizontal-pod-autoscaler:
  subjects: [ServiceAccount/horizontal-pod-autoscaler]
  rules:
    - {verbs: [get, list, watch], apiGroups: [autoscaling], resources: [horizontalpodautoscalers]}
    - {verbs: [update], apiGroups: [autoscaling], resources: [horizontalpodautoscalers/status]}
    - {verbs: [get, update], apiGroups: ['*'], resources: ['*/scale']}
    - {verbs: [list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [list, watch], apiGroups: [metrics.k8s.io], resources: [pods]}
    - {verbs: [get, list, watch], apiGroups: [custom.metrics.k8s.io], resources: ['*']}
    - {verbs: [get, list, watch], apiGroups: [external.metrics.k8s.io], resources: ['*']}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:job-controller:
  subjects: [ServiceAccount/job-controller]
  rules:
    - {verbs: [get, list, patch, update, watch], apiGroups: [batch], resources: [jobs]}
    - {verbs: [update], apiGroups: [batch], resources: [jobs/status]}
    - {verbs: [update], apiGroups: [batch], resources: [jobs/finalizers]}
    - {verbs: [create, delete, list, patch, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:kube-apiserver-serving-clustertrustbundle-publisher:
  if: ClusterTrustBundle
  subjects: [ServiceAccount/kube-apiserver-serving-clustertrustbundle-publisher]
  rules:
    - {verbs: [attest], apiGroups: [certificates.k8s.io], resources: [signers], resourceNames:
       [kubernetes.io/kube-apiserver-serving]}
    - {verbs: [create, delete, list, update, watch], apiGroups: [certificates.k8s.io], resources: [clustertrustbundles]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:legacy-service-account-token-cleaner:
  subjects: [ServiceAccount/legacy-service-account-token-cleaner]
  rules:
    - {verbs: [get], apiGroups: [''], resources: [configmaps], resourceNames:
       [kube-apiserver-legacy-service-account-token-tracking]}
    - {verbs: [delete, patch], apiGroups: [''], resources: [secrets]}
system:controller:namespace-controller:
  subjects: [ServiceAccount/namespace-controller]
  rules:
    - {verbs: [delete, get, list, watch], apiGroups: [''], resources: [namespaces]}
    - {verbs: [update], apiGroups: [''], resources: [namespaces/finalize, namespaces/status]}
    - {verbs: [delete, deletecollection, get, list, watch], apiGroups: ['*'], resources: ['*']}
system:controller:node-controller:
  subjects: [ServiceAccount/node-controller]
  rules:
    - {verbs: [delete, get, list, patch, update, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [patch, update], apiGroups: [''], resources: [nodes/status]}
    - {verbs: [patch, update], apiGroups: [''], resources: [pods/status]}
    - {verbs: [delete, get, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [get, list, watch], apiGroups: [coordination.k8s.io], resources: [leases],
       if: the node controller may read leases}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:persistent-volume-binder:
  subjects: [ServiceAccount/persistent-volume-binder]
  rules:
    - {verbs: [create, delete, get, list, update, watch], apiGroups: [''], resources: [persistentvolumes]}
    - {verbs: [update], apiGroups: [''], resources: [persistentvolumes/status]}
    - {verbs: [get, list, update, watch], apiGroups: [''], resources: [persistentvolumeclaims]}
    - {verbs: [update], apiGroups: [''], resources: [persistentvolumeclaims/status]}
    - {verbs: [create, delete, get, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [storageclasses]}
    - {verbs: [list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
    - {verbs: [watch], apiGroups: [''], resources: [events]}
    - {verbs: [get], apiGroups: [''], resources: [services], unless: volume controllers read no Services}
system:controller:pod-garbage-collector:
  subjects: [ServiceAccount/pod-garbage-collector]
  rules:
    - {verbs: [delete, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [patch], apiGroups: [''], resources: [pods/status]}
system:controller:podcertificaterequestcleaner:
  if: PodCertificateRequest
  subjects: [ServiceAccount/podcertificaterequestcleaner]
  rules:
    - {verbs: [delete, get, list, watch], apiGroups: [certificates.k8s.io], resources: [podcertificaterequests]}
system:controller:pv-protection-controller:
  subjects: [ServiceAccount/pv-protection-controller]
  rules:
    - {verbs: [get, list, update, watch], apiGroups: [''], resources: [persistentvolumes]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:pvc-protection-controller:
  subjects: [ServiceAccount/pvc-protection-controller]
  rules:
    - {verbs: [get, list, update, watch], apiGroups: [''], resources: [persistentvolumeclaims]}
    - {verbs: [update], apiGroups: [''], resources: [persistentvolumeclaims/status],
       if: the protection of claims may write their status}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:replicaset-controller:
  subjects: [ServiceAccount/replicaset-controller]
  rules:
    - {verbs: [get, list, update, watch], apiGroups: [apps, extensions], resources: [replicasets]}
    - {verbs: [update], apiGroups: [apps, extensions], resources: [replicasets/status]}
    - {verbs: [update], apiGroups: [apps, extensions], resources: [replicasets/finalizers]}
    - {verbs: [create, delete, list, patch, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:replication-controller:
  subjects: [ServiceAccount/replication-controller]
  rules:
    - {verbs: [get, list, update, watch], apiGroups: [''], resources: [replicationcontrollers]}
    - {verbs: [update], apiGroups: [''], resources: [replicationcontrollers/status]}
    - {verbs: [update], apiGroups: [''], resources: [replicationcontrollers/finalizers]}
    - {verbs: [create, delete, list, patch, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:resource-claim-controller:
  if: DynamicResourceAllocation
  subjects: [ServiceAccount/resource-claim-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [update], apiGroups: [''], resources: [pods/finalizers]}
    - {verbs: [create, delete, get, list, watch], apiGroups: [resource.k8s.io], resources: [resourceclaims]}
    - {verbs: [patch, update], apiGroups: [resource.k8s.io], resources: [resourceclaims, resourceclaims/status]}
    - {verbs: [patch, update], apiGroups: [''], resources: [pods/status]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
    - {verbs: [patch, update], apiGroups: [resource.k8s.io], resources: [resourceclaims/binding],
       if: DRAResourceClaimGranularStatusAuthorization}
system:controller:resourcequota-controller:
  subjects: [ServiceAccount/resourcequota-controller]
  rules:
    - {verbs: [list, watch], apiGroups: ['*'], resources: ['*']}
    - {verbs: [update], apiGroups: [''], resources: [resourcequotas/status]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:root-ca-cert-publisher:
  subjects: [ServiceAccount/root-ca-cert-publisher]
  rules:
    - {verbs: [create, update], apiGroups: [''], resources: [configmaps]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:route-controller:
  subjects: [ServiceAccount/route-controller]
  rules:
    - {verbs: [list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [patch], apiGroups: [''], resources: [nodes/status]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:selinux-warning-controller:
  subjects: [ServiceAccount/selinux-warning-controller]
  rules:
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [persistentvolumes]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [persistentvolumeclaims]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [csidrivers]}
system:controller:service-account-controller:
  subjects: [ServiceAccount/service-account-controller]
  rules:
    - {verbs: [create], apiGroups: [''], resources: [serviceaccounts]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:service-cidrs-controller:
  subjects: [ServiceAccount/service-cidrs-controller]
  rules:
    - {verbs: [get, list, patch, update, watch], apiGroups: [networking.k8s.io], resources: [servicecidrs]}
    - {verbs: [patch, update], apiGroups: [networking.k8s.io], resources: [servicecidrs/finalizers]}
    - {verbs: [patch, update], apiGroups: [networking.k8s.io], resources: [servicecidrs/status]}
    - {verbs: [get, list, watch], apiGroups: [networking.k8s.io], resources: [ipaddresses]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:service-controller:
  subjects: [ServiceAccount/service-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [services]}
    - {verbs: [patch, update], apiGroups: [''], resources: [services/status]}
    - {verbs: [list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:statefulset-controller:
  subjects: [ServiceAccount/statefulset-controller]
  rules:
    - {verbs: [list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [get, list, watch], apiGroups: [apps], resources: [statefulsets]}
    - {verbs: [update], apiGroups: [apps], resources: [statefulsets/status]}
    - {verbs: [update], apiGroups: [apps], resources: [statefulsets/finalizers]}
    - {verbs: [create, delete, get, patch, update], apiGroups: [''], resources: [pods]}
    - {verbs: [create, delete, get, list, patch, update, watch], apiGroups: [apps], resources: [controllerrevisions]}
    - {verbs: [create, get, list, watch], apiGroups: [''], resources: [persistentvolumeclaims]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events],
       unless: the role of StatefulSets ends with events}
    - {verbs: [delete, update], apiGroups: [''], resources: [persistentvolumeclaims]}
    - {verbs: [update], apiGroups: [''], resources: [pods/finalizers]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events],
       if: the role of StatefulSets ends with events}
system:controller:storage-version-migrator-controller:
  if: StorageVersionMigrator
  subjects: [ServiceAccount/storage-version-migrator-controller]
  rules:
    - {verbs: [list, patch], apiGroups: ['*'], resources: ['*']}
    - {verbs: [get], apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions]}
    - {verbs: [patch], apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions/status]}
    - {verbs: [update], apiGroups: [storagemigration.k8s.io], resources: [storageversionmigrations/status]}
system:controller:ttl-after-finished-controller:
  subjects: [ServiceAccount/ttl-after-finished-controller]
  rules:
    - {verbs: [delete, get, list, watch], apiGroups: [batch], resources: [jobs]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:ttl-controller:
  subjects: [ServiceAccount/ttl-controller]
  rules:
    - {verbs: [list, patch, update, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:validatingadmissionpolicy-status-controller:
  subjects: [ServiceAccount/validatingadmissionpolicy-status-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [admissionregistration.k8s.io], resources: [validatingadmissionpolicies]}
    - {verbs: [get, patch, update], apiGroups: [admissionregistration.k8s.io], resources:
       [validatingadmissionpolicies/status]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:controller:volumeattributesclass-protection-controller:
  if: VolumeAttributesClass
  subjects: [ServiceAccount/volumeattributesclass-protection-controller]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [persistentvolumeclaims]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [persistentvolumes]}
    - {verbs: [get, list, update, watch], apiGroups: [storage.k8s.io], resources: [volumeattributesclasses]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
kube-public/system:controller:bootstrap-signer:
  subjects: [ServiceAccount/bootstrap-signer]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [configmaps]}
    - {verbs: [update], apiGroups: [''], resources: [configmaps], resourceNames: [cluster-info]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
kube-system/system:controller:bootstrap-signer:
  subjects: [ServiceAccount/bootstrap-signer]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [secrets]}
kube-system/system:controller:cloud-provider:
  subjects: [ServiceAccount/cloud-provider]
  rules:
    - {verbs: [create, get, list, watch], apiGroups: [''], resources: [configmaps]}
kube-system/system:controller:token-cleaner:
  subjects: [ServiceAccount/token-cleaner]
  rules:
    - {verbs: [delete, get, list, watch], apiGroups: [''], resources: [secrets]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
