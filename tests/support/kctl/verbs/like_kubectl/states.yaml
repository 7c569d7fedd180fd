# The objects that a namespace has when a row of table.txt begins. No controller runs, so they stay as they are.
empty: []
maps:
- {apiVersion: v1, kind: ConfigMap, data: {k: "2", html: "<a&b>"},
   metadata: {name: a, labels: {app: a, app.kubernetes.io/name: shop, in: $NS}, annotations: {note: old}}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: b, labels: {tier: b, in: $NS}}, data: {k: "10"}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: a, labels: {app: a}}}
held:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: held, finalizers: [example.com/hold]}}
nodes:
- {apiVersion: v1, kind: Node, metadata: {name: $NS-a, labels: {in: $NS}}}
- {apiVersion: v1, kind: Node, metadata: {name: $NS-b, labels: {in: $NS}}, spec: {unschedulable: true}}
widgets:
- {apiVersion: example.com/v1, kind: Widget, metadata: {name: big}, spec: {size: 10, parts: [x, z], weight: 2Gi}}
- {apiVersion: example.com/v1, kind: Widget, metadata: {name: small}, spec: {size: 9, weight: 512Mi}}
observed:
- {apiVersion: example.com/v1, kind: Widget, metadata: {name: stale}, spec: {nothing: null},
   status: {observedGeneration: 0, conditions: &met [{type: Ready, status: "True"}]}}
- {apiVersion: example.com/v1, kind: Widget, metadata: {name: textual}, spec: {nothing: null},
   status: {observedGeneration: "1", conditions: *met}}
pods:
- &account {apiVersion: v1, kind: ServiceAccount, metadata: {name: default}, automountServiceAccountToken: false}
- apiVersion: v1
  kind: Pod
  metadata: {name: p, labels: {app: web, in: $NS}}
  spec:
    schedulerName: none
    containers:
    - {name: one, image: "a:1", ports: [{containerPort: 53}, {containerPort: 53, protocol: UDP}]}
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- {apiVersion: v1, kind: Pod, metadata: {name: bare}, spec: {schedulerName: none, containers: [{name: one, image: "a:1"}]}}
service:
- {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {selector: {app: web}, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Secret, metadata: {name: s}, data: {k: dg==}}
web:
- &web
  apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, labels: {app: web}, annotations: {deployment.kubernetes.io/revision: "2"}}
  spec: &spec
    replicas: 2
    selector: {matchLabels: {app: web}}
    template: &template
      metadata: {labels: {app: web}}
      spec: &pod
        containers: [{name: one, image: "a:2", ports: [{containerPort: 80}, {containerPort: 53, protocol: UDP}]}]
  status: &done
    {observedGeneration: 1, replicas: 2, updatedReplicas: 2, readyReplicas: 2, availableReplicas: 2,
     conditions: [{type: Available, status: "True"}]}
- {<<: *web, metadata: {name: paused}, spec: {<<: *spec, paused: true}, status: {<<: *done, updatedReplicas: 1}}
history:
- *web
- &revision
  apiVersion: apps/v1
  kind: ReplicaSet
  metadata:
    name: web-1
    labels: {app: web}
    annotations: {deployment.kubernetes.io/revision: "1", kubernetes.io/change-cause: first}
    ownerReferences: &owned [{apiVersion: apps/v1, kind: Deployment, name: web, controller: true}]
  spec:
    <<: *spec
    template: {metadata: {labels: {app: web, pod-template-hash: "1"}}, spec: {containers: [{name: one, image: "a:1"}]}}
- <<: *revision
  metadata:
    {name: web-2, labels: {app: web}, annotations: {deployment.kubernetes.io/revision: "2"}, ownerReferences: *owned}
  spec: {<<: *spec, template: {metadata: {labels: {app: web, pod-template-hash: "2"}}, spec: *pod}}
sets:
- &set
  apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: staged, labels: {app: db}}
  spec: {<<: *spec, updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}}
  status: &half {observedGeneration: 1, replicas: 2, readyReplicas: 2, updatedReplicas: 1, currentReplicas: 1,
                 currentRevision: db-1, updateRevision: db-2}
- {<<: *set, metadata: {name: whole}, spec: *spec}
- {<<: *set, metadata: {name: manual}, spec: {<<: *spec, updateStrategy: {type: OnDelete}}}
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: agent}
  spec: {selector: {matchLabels: {app: web}}, template: *template}
  status: {observedGeneration: 1, desiredNumberScheduled: 1, updatedNumberScheduled: 1, numberAvailable: 1}
revised:
- *set
- &earlier
  apiVersion: apps/v1
  kind: ControllerRevision
  metadata:
    name: db-1
    labels: {app: web}
    ownerReferences: &of-set [{apiVersion: apps/v1, kind: StatefulSet, name: staged, controller: true}]
  revision: 1
  data: {spec: {template: {<<: *template, $patch: replace, spec: {containers: [{name: one, image: "a:1"}]}}}}
- <<: *earlier
  metadata: {name: db-2, labels: {app: web}, ownerReferences: *of-set}
  revision: 2
  data: {spec: {template: {<<: *template, $patch: replace}}}
cron:
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: nightly}
  spec: {schedule: "@daily", jobTemplate: {metadata: {labels: {a: b}}, spec: {template: {spec: {<<: *pod, restartPolicy: Never}}}}}
# All rows of this state share one namespace, whose pod really runs. They only read.
live:
- *account
- apiVersion: v1
  kind: Pod
  metadata: {name: talk, labels: {app: web, in: $NS}}
  spec:
    nodeName: node-1
    hostNetwork: true
    terminationGracePeriodSeconds: 0
    containers:
    - {name: main, image: busybox, command: [sh, -c, "echo one; echo two; echo three; exec sleep 3600"]}
    - {name: side, image: busybox, command: [sh, -c, "echo aside; exec sleep 3600"]}
- *web
ending:
- *web
- *account
- {apiVersion: v1, kind: Pod, metadata: {name: old, labels: {app: web}}, spec: {<<: *pod, nodeName: node-of-old},
   status: {phase: Running, conditions: [{type: Ready, status: "True", lastTransitionTime: "2020-01-01T00:00:00Z"}]}}
- {apiVersion: v1, kind: Pod, metadata: {name: young, labels: {app: web}}, spec: {<<: *pod, nodeName: node-of-young},
   status: {phase: Running, conditions: [{type: Ready, status: "True", lastTransitionTime: "2021-01-01T00:00:00Z"}]}}
