# The smallest valid object of each resource. The rows of the tables patch these.
pods: {spec: {serviceAccountName: a, containers: [{name: c, image: i}], volumes: [{name: v}]}}
podtemplates: {template: &template {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}
replicationcontrollers: {spec: {template: *template}}
deployments: &workload {spec: {selector: {matchLabels: {a: b}}, template: *template}}
replicasets: *workload
daemonsets: *workload
statefulsets: *workload
controllerrevisions: {data: {a: 1}}
jobs: &job {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}
cronjobs: {spec: {schedule: '@daily', jobTemplate: *job}}
horizontalpodautoscalers: {spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: a/v1, kind: K, name: a}}}
poddisruptionbudgets: {}
services: {spec: {ports: [{port: 80}]}}
endpoints: {subsets: [{addresses: [{ip: 10.0.0.1}]}]}
endpointslices: {addressType: IPv4, endpoints: [{addresses: [10.0.0.1]}]}
ingresses: {spec: {rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: s, port: {number: 80}}}}]}}]}}
ingressclasses: {spec: {controller: a.io/b}}
servicecidrs: {spec: {cidrs: [10.0.0.0/8]}}
ipaddresses: {metadata: {name: 10.0.0.1}, spec: {parentRef: {resource: a, name: b}}}
networkpolicies: {spec: {ingress: [{}]}}
configmaps: {}
secrets: {}
serviceaccounts: {}
namespaces: {}
nodes: {}
events: {involvedObject: {namespace: n}}
leases: {}
limitranges: {spec: {limits: [{type: Container}]}}
resourcequotas: {}
priorityclasses: {}
runtimeclasses: {handler: h}
persistentvolumes: {spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}}
persistentvolumeclaims: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
storageclasses: {provisioner: a.io/B}
volumeattributesclasses: {driverName: a.io, parameters: {a: b}}
storageversionmigrations: {spec: {resource: {resource: a}}}
csidrivers: {}
csinodes: {spec: {drivers: [{name: d, nodeID: i}]}}
csistoragecapacities: {storageClassName: s}
volumeattachments: {spec: {attacher: d, nodeName: a, source: {persistentVolumeName: v}}}
roles: {}
clusterroles: {}
rolebindings: &binding {roleRef: {kind: ClusterRole, name: r}}
clusterrolebindings: *binding
certificatesigningrequests:
  spec:
    signerName: a.io/b
    usages: [any]
    request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISk1IRUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWRIZHBiakJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSApBMElBQkRJMDk3cHM1Z2hienlleFhkVkxESkJjM1NISk8vdTVMcU9pTWY0eU4xcDZ4VFZBajlVNnJGTTFTSWpZCmFtV2k5b081NW1ZS1ZTTkVrbTYwamY3L1FVeWdBREFLQmdncWhrak9QUVFEQWdOSUFEQkZBaUJmbnhma3JrWVoKK2NtanNBMlJOQXJGVVlLeHJya01yYWdsSkEydkVGeW1UUUloQU1MazVhcjZ1WW9vWmJSa1NNK1RvbHVGRW8xdwpCYyt3WnZyUExuWW02Y21yCi0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=
clustertrustbundles:
  spec:
    trustBundle: "-----BEGIN CERTIFICATE-----\nMIHZMIGMoAMCAQICAQEwBQYDK2VwMAwxCjAIBgNVBAMMAWEwHhcNMjYwMTAxMDAw\nMDAwWhcNMjcwMTAxMDAwMDAwWjAMMQowCAYDVQQDDAFhMCowBQYDK2VwAyEAjabc\njIIVy93t9XLkqcySDleSwtB6bl1a1drQwlPSK+2jEzARMA8GA1UdEwEB/wQFMAMB\nAf8wBQYDK2VwA0EAVjHXnpnzykczo7s3Mu6RkcWaceiCTcAnbdVLojGh9/YhCQs1\n44bNTFBT9o+EbF/BlhyDz1TJl8BlN0EqFIZwAQ==\n-----END CERTIFICATE-----\n"
podcertificaterequests:
  spec:
    {signerName: a.io/b, podName: p, podUID: u, serviceAccountName: a, serviceAccountUID: u, nodeName: node, nodeUID: u,
     stubPKCS10Request: MH8wMwIBADAAMCowBQYDK2VwAyEAjabcjIIVy93t9XLkqcySDleSwtB6bl1a1drQwlPSK+2gADAFBgMrZXADQQAdQuDnyNtT9tDZwqPrzkPukZ+nsdRw/PcKu3RWgiRQXiRrTzp5iOdKzC7N3gIhiT4wlPj8GTTnaxAuSE2pASEO}
apiservices: {metadata: {name: v1.a.io}, spec: {group: a.io, version: v1, groupPriorityMinimum: 1, versionPriority: 1}}
validatingwebhookconfigurations: &hooks
  webhooks:
  - name: a.b.c
    sideEffects: None
    admissionReviewVersions: [v1]
    clientConfig: {url: 'https://a.example'}
    rules: &rules [{operations: [CREATE], apiGroups: [''], apiVersions: [v1], resources: [pods]}]
mutatingwebhookconfigurations: *hooks
validatingadmissionpolicies: {spec: {matchConstraints: {resourceRules: *rules}, validations: [{expression: 'true'}]}}
mutatingadmissionpolicies:
  spec: {matchConstraints: {resourceRules: *rules}, mutations: [{patchType: JSONPatch, jsonPatch: {expression: 'true'}}],
         reinvocationPolicy: Never}
validatingadmissionpolicybindings: {spec: {policyName: p, validationActions: [Deny]}}
mutatingadmissionpolicybindings: {spec: {policyName: p}}
flowschemas:
  spec:
    priorityLevelConfiguration: {name: p}
    rules: [{subjects: [{kind: User, user: {name: u}}], nonResourceRules: [{verbs: ['*'], nonResourceURLs: ['*']}]}]
prioritylevelconfigurations: {spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}}
deviceclasses: {}
devicetaintrules: {spec: {taint: {key: k, effect: NoSchedule}}}
resourceclaims: {spec: {devices: {requests: [{name: r, exactly: {deviceClassName: c}}]}}}
resourceclaimtemplates: {}
resourceslices: {spec: {driver: a.io, nodeName: node, pool: {name: p, resourceSliceCount: 1}, devices: [{name: d}]}}
