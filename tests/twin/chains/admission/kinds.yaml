# The kinds that the cases write, by their plural.
#
# object:       a valid object, without its metadata
# changes:      merge patches of a client; the key of each subresource has its own
# edits:        what a mutating webhook sets, as a JSON pointer and a value; null removes, and `-` appends
# checks:       CEL conditions of policies; most of them tell whether a default or a plugin came before
# mutations:    CEL apply configurations of mutating policies

pods:
  weight: 9
  object:
    apiVersion: v1
    kind: Pod
    spec: &pod
      containers: [{name: app, image: "app:1"}]
  variants:
    - spec: {nodeName: node}
    - spec: {priorityClassName: high}
    - spec: {runtimeClassName: heavy}
    - spec: {serviceAccountName: robot}
    - spec: {hostNetwork: true}
    - spec: {initContainers: [{name: init, image: init}]}
    - spec: {containers: [{name: app, image: "app:1", resources: {limits: {cpu: 300m, memory: 64Mi}}}]}
    - spec:
        securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
        containers:
          - {name: app, image: "app:1", securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}
  changes:
    "": [{spec: {activeDeadlineSeconds: 60}}, {spec: {restartPolicy: Never}}]
    status: [{status: {phase: Running}}, {status: {message: hello}, spec: {activeDeadlineSeconds: 5}}]
    ephemeralcontainers: [{spec: {ephemeralContainers: [{name: debug, image: debug}]}}]
    resize: [{spec: {containers: [{name: app, image: "app:1", resources: {limits: {cpu: 400m}, requests: {cpu: 400m}}}]}}]
  actions:
    binding: {apiVersion: v1, kind: Binding, target: {kind: Node, name: node}}
    eviction: {apiVersion: policy/v1, kind: Eviction}
  connections: ["exec?command=ls&stdout=true", "attach?stdin=true&tty=true&container=app", "portforward?ports=80"]
  edits:
    - [/spec/containers/-, {name: sidecar, image: sidecar}]
    - [/spec/containers/-, {name: proxy, image: "proxy:2", ports: [{containerPort: 80}], resources: {limits: {cpu: 0.5}}}]
    - [/spec/initContainers/-, {name: setup, image: "setup:1", securityContext: {privileged: true}}]
    - [/spec/volumes/-, {name: extra, secret: {secretName: extra}}]
    - [/spec/containers/0/image, "mirror/app:2"]
    - [/spec/containers/0/resources/limits/cpu, "4"]
    - [/spec/containers/0/imagePullPolicy, null]
    - [/spec/tolerations, null]
    - [/spec/priorityClassName, high]
    - [/spec/runtimeClassName, heavy]
    - [/spec/serviceAccountName, robot]
    - [/spec/hostPID, true]
    - [/status/message, edited]
  checks:
    - "object.spec.containers.all(c, has(c.imagePullPolicy) && has(c.volumeMounts))"
    - "size(object.spec.containers) == 1"
    - "has(object.status.qosClass)"
  mutations:
    - "Object{spec: Object.spec{containers: [Object.spec.containers{name: 'mesh', image: 'mesh'}]}}"
    - "Object{spec: Object.spec{priorityClassName: 'high'}}"
    - "Object{spec: Object.spec{tolerations: [Object.spec.tolerations{operator: 'Exists'}]}}"

deployments:
  weight: 3
  object:
    apiVersion: apps/v1
    kind: Deployment
    spec: &workload
      selector: {matchLabels: {app: a}}
      template: {metadata: {labels: {app: a}}, spec: *pod}
  variants: [{status: {replicas: 4}}]
  changes: &scalable
    "": [{spec: {replicas: 2}}, {status: {replicas: 9}}]
    status: [{status: {replicas: 2}}]
    scale: [{spec: {replicas: 3}}]
  edits: &workload-edits
    - [/spec/replicas, 5]
    - [/spec/replicas, null]
    - [/spec/replicas, -1]
    - [/spec/replicas, many]
    - [/status/replicas, 7]
    - [/spec/template/spec/containers/-, {name: sidecar, image: sidecar}]
  checks: &replicas ["object.spec.replicas < 3", "object.metadata.generation == 1"]
  mutations: &more-replicas ["Object{spec: Object.spec{replicas: 4}}", "Object{status: Object.status{replicas: 4}}"]

statefulsets:
  object: {apiVersion: apps/v1, kind: StatefulSet, spec: *workload}
  changes: *scalable
  edits: *workload-edits
  checks: *replicas

jobs:
  object:
    apiVersion: batch/v1
    kind: Job
    spec: {template: {spec: {<<: *pod, restartPolicy: Never}}}
  changes: {"": [{spec: {suspend: true}}], status: [{status: {active: 1}}]}
  edits: [[/spec/backoffLimit, null], [/spec/parallelism, 2], [/spec/template/metadata/labels/mesh, "yes"]]
  checks: ["has(object.spec.selector)"]

horizontalpodautoscalers:
  versions: [v2, v1]
  object:
    apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}, maxReplicas: 3}
  changes: {"": [{spec: {maxReplicas: 4}}], status: [{status: {desiredReplicas: 2}}]}
  edits: [[/spec/minReplicas, 2], [/spec/targetCPUUtilizationPercentage, 50]]
  checks: ["has(object.spec.metrics)"]

configmaps:
  weight: 3
  object: {apiVersion: v1, kind: ConfigMap, data: {a: b}}
  variants: [{immutable: true}]
  changes: {"": [{data: {c: d}}]}
  edits: [[/data/a, edited], [/data/c, null], [/data/n, 1], [/data/bad key, x]]
  checks: ["size(object.data) == 1"]
  mutations: ["Object{data: {'policy': 'yes'}}"]

secrets:
  object: {apiVersion: v1, kind: Secret, stringData: {a: b}}
  changes: {"": [{stringData: {c: d}}]}
  edits: [[/stringData/e, f], [/data/a, "not base64"], [/type, null]]
  checks: ["has(object.stringData)"]

services:
  weight: 2
  object: {apiVersion: v1, kind: Service, spec: {ports: [{name: web, port: 80}]}}
  variants: [{spec: {type: NodePort}}, {spec: {clusterIP: None}}]
  changes: {"": [{spec: {selector: {app: a}}}, {spec: {type: NodePort}}]}
  edits: [[/spec/ports/-, {name: metrics, port: 9090}], [/spec/type, LoadBalancer], [/spec/sessionAffinity, ClientIP]]
  checks: ["has(object.spec.clusterIP)"]

serviceaccounts:
  object: {apiVersion: v1, kind: ServiceAccount}
  changes: {"": [{automountServiceAccountToken: false}]}
  actions:
    token: {apiVersion: authentication.k8s.io/v1, kind: TokenRequest, spec: {}}
  edits: [[/imagePullSecrets/-, {name: pull}], [/spec/expirationSeconds, 1200]]

persistentvolumeclaims:
  weight: 2
  object:
    apiVersion: v1
    kind: PersistentVolumeClaim
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  changes: {"": [{spec: {volumeName: disk}}], status: [{status: {phase: Bound}}]}
  edits: [[/spec/storageClassName, null], [/spec/resources/requests/storage, 9Gi], [/status/phase, Lost]]
  checks: ["has(object.status.phase)"]

rolebindings:
  object:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    roleRef: {kind: ClusterRole, name: view}
  changes: {"": [{subjects: [{kind: User, name: bob}]}]}
  edits: [[/subjects/-, {kind: Group, name: auditors}], [/roleRef/name, edit]]

leases:
  object: {apiVersion: coordination.k8s.io/v1, kind: Lease, spec: {holderIdentity: a}}
  changes: {"": [{spec: {holderIdentity: b}}]}
  edits: [[/spec/leaseDurationSeconds, 10]]

namespaces:
  weight: 2
  is_namespaced: false
  object: {apiVersion: v1, kind: Namespace}
  changes:
    "": [{metadata: {labels: {pod-security.kubernetes.io/enforce: baseline}}}]
    status: [{status: {conditions: [{type: Checked, status: "True"}]}}]
    finalize: [{spec: {finalizers: [example.com/last]}}]
  edits:
    - [/spec/finalizers/-, example.com/more]
    - [/metadata/labels/pod-security.kubernetes.io~1warn, strictest]
    - [/metadata/labels/kubernetes.io~1metadata.name, null]

nodes:
  is_namespaced: false
  object: {apiVersion: v1, kind: Node}
  changes: {"": [{spec: {unschedulable: true}}], status: [{status: {capacity: {cpu: "2"}}}]}
  edits: [[/spec/taints, null], [/status/capacity/memory, 1Gi]]

# Custom resources. A webhook converts widgets, and things have the strategy None.
things:
  weight: 3
  versions: [v1, v2]
  object: {apiVersion: verbs.example/v1, kind: Thing, spec: {replicas: 1}}
  variants: [{status: {replicas: 4}}, {spec: {unknown: 1}}]
  changes: *scalable
  edits:
    - [/spec/replicas, 5]
    - [/spec/replicas, many]
    - [/spec/items/-, {name: added}]
    - [/spec/free/any, [1]]
    - [/status/replicas, 7]
  checks: *replicas
  mutations: *more-replicas

widgets:
  weight: 2
  versions: [v1, v2]
  object: {apiVersion: converted.example/v1, kind: Widget, spec: {replicas: 1, size: 3}}
  changes: *scalable
  edits: [[/spec/replicas, 5], [/spec/size, 8], [/spec/amount, 9], [/status/replicas, 7]]
  checks: ["has(object.spec.size)"]
