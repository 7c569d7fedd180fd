# The default roles of Kubernetes for users and components. kapi/authz/policy.py describes the format.
admin:
  aggregated: true
cluster-admin:
  subjects: ['Group/system:masters']
  rules:
    - {verbs: ['*'], apiGroups: ['*'], resources: ['*']}
    - {verbs: ['*'], nonResourceURLs: ['*']}
edit:
  aggregated: true
  aggregateTo: [admin]
system:aggregate-to-admin:
  aggregateTo: [admin]
  rules:
    - {verbs: [create], apiGroups: [authorization.k8s.io], resources: [localsubjectaccessreviews]}
    - {verbs: [create, delete, deletecollection, get, list, patch, update, watch], apiGroups:
       [rbac.authorization.k8s.io], resources: [rolebindings, roles]}
system:aggregate-to-edit:
  aggregateTo: [edit]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [pods/attach, pods/exec, pods/portforward, pods/proxy,
       secrets, services/proxy]}
    - {verbs: [impersonate], apiGroups: [''], resources: [serviceaccounts]}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: [''], resources: [pods, pods/attach,
       pods/exec, pods/portforward, pods/proxy]}
    - {verbs: [create], apiGroups: [''], resources: [pods/eviction]}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: [''], resources: [configmaps,
       events unless default roles cover events.k8s.io,
       persistentvolumeclaims, replicationcontrollers, replicationcontrollers/scale, secrets, serviceaccounts, services,
       services/proxy]}
    - {verbs: [create], apiGroups: [''], resources: [serviceaccounts/token]}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: ['', events.k8s.io], resources: [events],
       if: default roles cover events.k8s.io}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: [apps], resources: [daemonsets, deployments,
       deployments/rollback, deployments/scale, replicasets, replicasets/scale, statefulsets, statefulsets/scale]}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: [autoscaling], resources:
       [horizontalpodautoscalers]}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: [batch], resources: [cronjobs, jobs]}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: [extensions], resources: [daemonsets,
       deployments, deployments/rollback, deployments/scale, ingresses, networkpolicies, replicasets, replicasets/scale,
       replicationcontrollers/scale]}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: [policy], resources: [poddisruptionbudgets]}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: [networking.k8s.io], resources: [ingresses,
       networkpolicies]}
    - {verbs: [create, delete, deletecollection, get, list, patch, update, watch], apiGroups: [coordination.k8s.io],
       resources: [leases]}
    - {verbs: [create, delete, deletecollection, patch, update], apiGroups: [resource.k8s.io], resources:
       [resourceclaims, resourceclaimtemplates], if: DynamicResourceAllocation}
system:aggregate-to-view:
  aggregateTo: [view]
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [configmaps, endpoints, persistentvolumeclaims,
       persistentvolumeclaims/status, pods, replicationcontrollers, replicationcontrollers/scale, serviceaccounts,
       services, services/status]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [bindings,
       events unless default roles cover events.k8s.io, limitranges, namespaces/status, pods/log, pods/status,
       replicationcontrollers/status, resourcequotas, resourcequotas/status]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [namespaces]}
    - {verbs: [get, list, watch], apiGroups: ['', events.k8s.io], resources: [events],
       if: default roles cover events.k8s.io}
    - {verbs: [get, list, watch], apiGroups: [discovery.k8s.io], resources: [endpointslices]}
    - {verbs: [get, list, watch], apiGroups: [apps], resources: [controllerrevisions, daemonsets, daemonsets/status,
       deployments, deployments/scale, deployments/status, replicasets, replicasets/scale, replicasets/status,
       statefulsets, statefulsets/scale, statefulsets/status]}
    - {verbs: [get, list, watch], apiGroups: [autoscaling], resources: [horizontalpodautoscalers,
       horizontalpodautoscalers/status]}
    - {verbs: [get, list, watch], apiGroups: [batch], resources: [cronjobs, cronjobs/status, jobs, jobs/status]}
    - {verbs: [get, list, watch], apiGroups: [extensions], resources: [daemonsets, daemonsets/status, deployments,
       deployments/scale, deployments/status, ingresses, ingresses/status, networkpolicies, replicasets,
       replicasets/scale, replicasets/status, replicationcontrollers/scale]}
    - {verbs: [get, list, watch], apiGroups: [policy], resources: [poddisruptionbudgets, poddisruptionbudgets/status]}
    - {verbs: [get, list, watch], apiGroups: [networking.k8s.io], resources: [ingresses, ingresses/status,
       networkpolicies]}
    - {verbs: [get, list, watch], apiGroups: [resource.k8s.io], resources:
       [resourceclaims, resourceclaims/status, resourceclaimtemplates], if: DynamicResourceAllocation}
system:auth-delegator:
  rules:
    - {verbs: [create], apiGroups: [authentication.k8s.io], resources: [tokenreviews]}
    - {verbs: [create], apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews]}
system:basic-user:
  subjects: ['Group/system:authenticated']
  rules:
    - {verbs: [create], apiGroups: [authorization.k8s.io], resources: [selfsubjectaccessreviews,
       selfsubjectrulesreviews]}
    - {verbs: [create], apiGroups: [authentication.k8s.io], resources: [selfsubjectreviews]}
system:certificates.k8s.io:certificatesigningrequests:nodeclient:
  rules:
    - {verbs: [create], apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/nodeclient]}
system:certificates.k8s.io:certificatesigningrequests:selfnodeclient:
  rules:
    - {verbs: [create], apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/selfnodeclient]}
system:certificates.k8s.io:kube-apiserver-client-approver:
  rules:
    - {verbs: [approve], apiGroups: [certificates.k8s.io], resources: [signers], resourceNames:
       [kubernetes.io/kube-apiserver-client]}
system:certificates.k8s.io:kube-apiserver-client-kubelet-approver:
  rules:
    - {verbs: [approve], apiGroups: [certificates.k8s.io], resources: [signers], resourceNames:
       [kubernetes.io/kube-apiserver-client-kubelet]}
system:certificates.k8s.io:kubelet-serving-approver:
  rules:
    - {verbs: [approve], apiGroups: [certificates.k8s.io], resources: [signers], resourceNames:
       [kubernetes.io/kubelet-serving]}
system:certificates.k8s.io:legacy-unknown-approver:
  rules:
    - {verbs: [approve], apiGroups: [certificates.k8s.io], resources: [signers], resourceNames:
       [kubernetes.io/legacy-unknown]}
system:cluster-trust-bundle-discovery:
  if: ClusterTrustBundle
  subjects: ['Group/system:serviceaccounts']
  rules:
    - {verbs: [get, list, watch], apiGroups: [certificates.k8s.io], resources: [clustertrustbundles]}
system:discovery:
  subjects: ['Group/system:authenticated']
  rules:
    - {verbs: [get], nonResourceURLs: [/api, /api/*, /apis, /apis/*, /healthz, /livez, /openapi, /openapi/*, /readyz,
       /version, /version/]}
system:heapster:
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [events, namespaces, nodes, pods]}
    - {verbs: [get, list, watch], apiGroups: [extensions], resources: [deployments]}
system:kube-aggregator:
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [endpoints, services]}
system:kube-controller-manager:
  subjects: ['User/system:kube-controller-manager']
  rules:
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
    - {verbs: [create], apiGroups: [coordination.k8s.io], resources: [leases]}
    - {verbs: [get, update], apiGroups: [coordination.k8s.io], resources: [leases], resourceNames:
       [kube-controller-manager]}
    - {verbs: [create], apiGroups: [''], resources: [secrets, serviceaccounts]}
    - {verbs: [delete], apiGroups: [''], resources: [secrets]}
    - {verbs: [get], apiGroups: [''], resources: [configmaps, namespaces, secrets, serviceaccounts]}
    - {verbs: [update], apiGroups: [''], resources: [secrets, serviceaccounts]}
    - {verbs: [create], apiGroups: [authentication.k8s.io], resources: [tokenreviews]}
    - {verbs: [create], apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews]}
    - {verbs: [list, watch], apiGroups: ['*'], resources: ['*']}
    - {verbs: [create], apiGroups: [''], resources: [serviceaccounts/token]}
system:kube-dns:
  subjects: [ServiceAccount/kube-dns]
  rules:
    - {verbs: [list, watch], apiGroups: [''], resources: [endpoints, services]}
system:kube-scheduler:
  subjects: ['User/system:kube-scheduler']
  rules:
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
    - {verbs: [create], apiGroups: [coordination.k8s.io], resources: [leases]}
    - {verbs: [get, list, update, watch], apiGroups: [coordination.k8s.io], resources: [leases], resourceNames:
       [kube-scheduler]}
    - {verbs: [create, delete, deletecollection, get, list, patch, update, watch], apiGroups: [coordination.k8s.io],
       resources: [leasecandidates]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [delete, get, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create], apiGroups: [''], resources: [bindings, pods/binding]}
    - {verbs: [patch, update], apiGroups: [''], resources: [pods/status]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [replicationcontrollers, services]}
    - {verbs: [get, list, watch], apiGroups: [apps, extensions], resources: [replicasets]}
    - {verbs: [get, list, watch], apiGroups: [apps], resources: [statefulsets]}
    - {verbs: [get, list, watch], apiGroups: [policy], resources: [poddisruptionbudgets]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [persistentvolumeclaims, persistentvolumes]}
    - {verbs: [create], apiGroups: [authentication.k8s.io], resources: [tokenreviews]}
    - {verbs: [create], apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [csinodes]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [volumeattachments]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [namespaces]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [csidrivers]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [csistoragecapacities]}
    - {verbs: [get, list, watch], apiGroups: [resource.k8s.io], resources: [deviceclasses],
       if: DynamicResourceAllocation}
    - {verbs: [get, list, patch, update, watch], apiGroups: [resource.k8s.io], resources: [resourceclaims],
       if: DynamicResourceAllocation}
    - {verbs: [get, list, patch, update, watch], apiGroups: [resource.k8s.io], resources: [resourceclaims/status],
       if: DynamicResourceAllocation}
    - {verbs: [update], apiGroups: [''], resources: [pods/finalizers], if: DynamicResourceAllocation}
    - {verbs: [get, list, watch], apiGroups: [resource.k8s.io], resources: [resourceslices],
       if: DynamicResourceAllocation}
    - {verbs: [create, delete], apiGroups: [resource.k8s.io], resources: [resourceclaims], if: DRAExtendedResource}
    - {verbs: [get, list, watch], apiGroups: [resource.k8s.io], resources: [devicetaintrules], if: DRADeviceTaintRules}
    - {verbs: [patch, update], apiGroups: [resource.k8s.io], resources: [resourceclaims/binding],
       if: DRAResourceClaimGranularStatusAuthorization}
system:kubelet-api-admin:
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [proxy], apiGroups: [''], resources: [nodes]}
    - {verbs: ['*'], apiGroups: [''], resources: [nodes/log, nodes/metrics, nodes/proxy, nodes/stats]}
    - {verbs: ['*'], apiGroups: [''], resources: [nodes/configz, nodes/healthz, nodes/pods]}
system:monitoring:
  subjects: ['Group/system:monitoring']
  rules:
    - {verbs: [get], nonResourceURLs: [/flagz if ComponentFlagz, /healthz, /healthz/*, /livez, /livez/*, /metrics,
       /metrics/slis, /readyz, /readyz/*, /statusz if ComponentStatusz]}
    - {verbs: [get], apiGroups: [''], resources: [nodes/metrics], if: monitoring may read the metrics of nodes}
system:node:
  subjects: []
  rules:
    - {verbs: [create], apiGroups: [authentication.k8s.io], resources: [tokenreviews]}
    - {verbs: [create], apiGroups: [authorization.k8s.io], resources: [localsubjectaccessreviews, subjectaccessreviews]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [services]}
    - {verbs: [create, get, list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [patch, update], apiGroups: [''], resources: [nodes/status]}
    - {verbs: [patch, update], apiGroups: [''], resources: [nodes]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io if default roles cover events.k8s.io],
       resources: [events]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [create, delete], apiGroups: [''], resources: [pods]}
    - {verbs: [patch, update], apiGroups: [''], resources: [pods/status]}
    - {verbs: [create], apiGroups: [''], resources: [pods/eviction]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [configmaps, secrets]}
    - {verbs: [get], apiGroups: [''], resources: [persistentvolumeclaims, persistentvolumes]}
    - {verbs: [get], apiGroups: [''], resources: [endpoints]}
    - {verbs: [create, get, list, watch], apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests]}
    - {verbs: [create, delete, get, patch, update], apiGroups: [coordination.k8s.io], resources: [leases]}
    - {verbs: [get], apiGroups: [storage.k8s.io], resources: [volumeattachments]}
    - {verbs: [create], apiGroups: [''], resources: [serviceaccounts/token]}
    - {verbs: [get, patch, update], apiGroups: [''], resources: [persistentvolumeclaims/status]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [csidrivers]}
    - {verbs: [create, delete, get, patch, update], apiGroups: [storage.k8s.io], resources: [csinodes]}
    - {verbs: [get, list, watch], apiGroups: [node.k8s.io], resources: [runtimeclasses]}
    - {verbs: [get], apiGroups: [resource.k8s.io], resources: [resourceclaims], if: DynamicResourceAllocation}
    - {verbs: [deletecollection], apiGroups: [resource.k8s.io], resources: [resourceslices],
       if: DynamicResourceAllocation}
    - {verbs: [get, list, watch], apiGroups: [certificates.k8s.io], resources: [clustertrustbundles],
       if: ClusterTrustBundle}
    - {verbs: [get], apiGroups: [''], resources: [serviceaccounts], if: the role of nodes covers service accounts}
    - {verbs: [create, get, list, watch], apiGroups: [certificates.k8s.io], resources: [podcertificaterequests],
       if: PodCertificateRequest}
system:node-bootstrapper:
  rules:
    - {verbs: [create, get, list, watch], apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests]}
system:node-problem-detector:
  rules:
    - {verbs: [get], apiGroups: [''], resources: [nodes]}
    - {verbs: [patch], apiGroups: [''], resources: [nodes/status]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:node-proxier:
  subjects: ['User/system:kube-proxy']
  rules:
    - {verbs: [list, watch], apiGroups: [''], resources: [endpoints, services]}
    - {verbs: [get, list, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
    - {verbs: [list, watch], apiGroups: [networking.k8s.io], resources: [servicecidrs]}
    - {verbs: [list, watch], apiGroups: [discovery.k8s.io], resources: [endpointslices]}
system:persistent-volume-provisioner:
  rules:
    - {verbs: [create, delete, get, list, watch], apiGroups: [''], resources: [persistentvolumes]}
    - {verbs: [get, list, update, watch], apiGroups: [''], resources: [persistentvolumeclaims]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [storageclasses]}
    - {verbs: [watch], apiGroups: [''], resources: [events]}
    - {verbs: [create, patch, update], apiGroups: ['', events.k8s.io], resources: [events]}
system:public-info-viewer:
  subjects: ['Group/system:authenticated', 'Group/system:unauthenticated']
  rules:
    - {verbs: [get], nonResourceURLs: [/healthz, /livez, /readyz, /version, /version/]}
system:service-account-issuer-discovery:
  subjects: ['Group/system:serviceaccounts']
  rules:
    - {verbs: [get], nonResourceURLs: [/.well-known/openid-configuration, /.well-known/openid-configuration/,
       /openid/v1/jwks, /openid/v1/jwks/]}
system:volume-scheduler:
  subjects: ['User/system:kube-scheduler']
  rules:
    - {verbs: [get, list, patch, update, watch], apiGroups: [''], resources: [persistentvolumes]}
    - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [storageclasses]}
    - {verbs: [get, list, patch, update, watch], apiGroups: [''], resources: [persistentvolumeclaims]}
view:
  aggregated: true
  aggregateTo: [edit]
kube-system/extension-apiserver-authentication-reader:
  binding: system::extension-apiserver-authentication-reader
  subjects: ['User/system:kube-controller-manager', 'User/system:kube-scheduler']
  rules:
    - {verbs: [get, list, watch], apiGroups: [''], resources: [configmaps], resourceNames:
       [extension-apiserver-authentication]}
kube-system/system::leader-locking-kube-controller-manager:
  subjects: ['User/system:kube-controller-manager', ServiceAccount/kube-controller-manager,
       ServiceAccount/leader-election-controller]
  rules:
    - {verbs: [watch], apiGroups: [''], resources: [configmaps], unless: leaders are elected by leases alone}
    - {verbs: [get, update], apiGroups: [''], resources: [configmaps], resourceNames: [kube-controller-manager],
       unless: leaders are elected by leases alone}
    - {verbs: [create, get, list, update, watch], apiGroups: [coordination.k8s.io], resources: [leases]}
    - {verbs: [create, get, list, update, watch], apiGroups: [coordination.k8s.io], resources: [leasecandidates]}
kube-system/system::leader-locking-kube-scheduler:
  subjects: ['User/system:kube-scheduler', ServiceAccount/kube-scheduler]
  rules:
    - {verbs: [watch], apiGroups: [''], resources: [configmaps], unless: leaders are elected by leases alone}
    - {verbs: [get, update], apiGroups: [''], resources: [configmaps], resourceNames: [kube-scheduler],
       unless: leaders are elected by leases alone}
    - {verbs: [create, get, list, update, watch], apiGroups: [coordination.k8s.io], resources: [leases]}
    - {verbs: [create, get, list, update, watch], apiGroups: [coordination.k8s.io], resources: [leasecandidates]}
