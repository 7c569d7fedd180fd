# What kubeadm and metrics-server add to a cluster. An entry extends the one of the same name in the other files.
system:aggregated-metrics-reader:
  aggregateTo: [view, edit, admin]
  rules:
    - {verbs: [get, list, watch], apiGroups: [metrics.k8s.io], resources: [nodes, pods]}
# A search of the log store returns only the lines of pods whose `pods/log` the user may get.
system:kubeling:log-search:
  subjects: ['Group/system:authenticated']
  rules:
    - {verbs: [get], nonResourceURLs: [/loki/api/v1/*]}
# A join token may request a node's credential, and a node may renew its own.
system:node-bootstrapper:
  subjects: ['Group/system:bootstrappers']
system:certificates.k8s.io:certificatesigningrequests:nodeclient:
  subjects: ['Group/system:bootstrappers']
system:certificates.k8s.io:certificatesigningrequests:selfnodeclient:
  subjects: ['Group/system:nodes']
system:certificates.k8s.io:certificatesigningrequests:selfnodeserver:
  subjects: ['Group/system:nodes']
  rules:
    - {verbs: [create], apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/selfnodeserver]}
# These routes check the user's rights to every object that they show.
system:kubeling:history:
  subjects: ['Group/system:authenticated']
  rules:
    - {verbs: [get], nonResourceURLs: [/kubeling/diff, /kubeling/history/*, /kubeling/timeline, /kubeling/why/*]}
# Earlier contents of objects, and the logs of deleted pods.
system:kubeling:aggregate-to-admin:
  aggregateTo: [admin]
  rules:
    - {verbs: [get, list], apiGroups: ['*'], resources: ['*/history']}
# These routes convert between YAML and JSON for the dashboard, and touch no stored object.
system:kubeling:yaml:
  subjects: ['Group/system:authenticated']
  rules:
    - {verbs: [post], nonResourceURLs: [/kubeling/yaml/*]}
# The built-in proxy for Ingress and Gateway API, and the controller that accepts its GatewayClasses.
kubeling:ingress:
  subjects: ['User/kubeling:ingress']
  rules:
    - {verbs: [list, watch], apiGroups: [''], resources: [configmaps, namespaces, nodes, secrets]}
    - {verbs: [create, delete, list, update, watch], apiGroups: [''], resources: [services]}
    - {verbs: [list, watch], apiGroups: [discovery.k8s.io], resources: [endpointslices]}
    - {verbs: [list, watch], apiGroups: [networking.k8s.io], resources: [ingressclasses, ingresses]}
    - {verbs: [update], apiGroups: [networking.k8s.io], resources: [ingresses/status]}
    - {verbs: [list, watch], apiGroups: [gateway.networking.k8s.io], resources:
       [backendtlspolicies, gatewayclasses, gateways, grpcroutes, httproutes, listenersets, referencegrants, tcproutes,
        tlsroutes, udproutes]}
    - {verbs: [update], apiGroups: [gateway.networking.k8s.io], resources:
       [backendtlspolicies/status, gateways/finalizers, gateways/status, grpcroutes/status, httproutes/status,
        listenersets/status, tcproutes/status, tlsroutes/status, udproutes/status]}
    - {verbs: [create, patch], apiGroups: [''], resources: [events]}
    - {verbs: [create], apiGroups: [coordination.k8s.io], resources: [leases]}
    - {verbs: [get, update], apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [kubeling-ingress]}
kubeling:gatewayclass-controller:
  subjects: ['User/system:kube-controller-manager']
  rules:
    - {verbs: [patch], apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses/status]}
# The admission plugin NodeRestriction limits these writes to simulated nodes, their leases, pods and slices.
kubeling:node-simulator:
  subjects: ['User/kubeling:node-simulator']
  rules:
    - {verbs: [create, get, list, patch, watch], apiGroups: [''], resources: [nodes]}
    - {verbs: [delete, list, watch], apiGroups: [''], resources: [pods]}
    - {verbs: [patch], apiGroups: [''], resources: [nodes/status, pods/status]}
    - {verbs: [create, list, patch], apiGroups: [coordination.k8s.io], resources: [leases]}
    - {verbs: [create, delete, list, update, watch], apiGroups: [resource.k8s.io], resources: [resourceslices],
       if: DynamicResourceAllocation}
kubeling:deviceclass-controller:
  if: DynamicResourceAllocation
  subjects: ['User/system:kube-controller-manager']
  rules:
    - {verbs: [create], apiGroups: [resource.k8s.io], resources: [deviceclasses]}
