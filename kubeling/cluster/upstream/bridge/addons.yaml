# What Kubeling's components need on upstream's API server, beyond the add-ons that ours installs too.

# An agent also does the work of kube-proxy, CoreDNS, a network plugin and a CSI driver.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: 'kubeling:node-agent'}
rules:
  - {verbs: [get, list, watch], apiGroups: [''], resources: [namespaces, nodes]}
  - {verbs: [get], apiGroups: [''], resources: [persistentvolumes]}
  - {verbs: [get, list, watch], apiGroups: [discovery.k8s.io], resources: [endpointslices]}
  - {verbs: [get, list, watch], apiGroups: [networking.k8s.io], resources: [networkpolicies]}
  - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [storageclasses]}
  - {verbs: [get, list, watch], apiGroups: [storage.kubeling.dev], resources: [localvolumes]}
  - {verbs: [patch], apiGroups: [storage.kubeling.dev], resources: [localvolumes/status]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: 'kubeling:node-agent'}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'kubeling:node-agent'}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: 'system:nodes'}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: 'kubeling:name-server', namespace: kube-system}
rules:
  - {verbs: [get, list, watch], apiGroups: [''], resources: [configmaps], resourceNames: [coredns, coredns-custom]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: 'kubeling:name-server', namespace: kube-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: 'kubeling:name-server'}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: 'system:nodes'}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'kubeling:metrics-reader'
  labels: {rbac.authorization.k8s.io/aggregate-to-view: 'true'}
rules:
  - {verbs: [get, list, watch], apiGroups: [metrics.k8s.io], resources: [nodes, pods]}
---
apiVersion: v1
kind: Service
metadata: {name: kubeling-metrics, namespace: kube-system}
spec: {type: ExternalName, externalName: metrics.kubeling.invalid}
---
# The connection never leaves the bridge's sockets. With a caBundle, metrics-server's manifest could not replace this.
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1beta1.metrics.k8s.io}
spec:
  group: metrics.k8s.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: {name: kubeling-metrics, namespace: kube-system}
