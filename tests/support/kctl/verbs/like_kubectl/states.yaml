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
tainted:
- apiVersion: v1
  kind: Node
  metadata: {name: $NS-a, labels: {in: $NS}}
  spec: {taints: [{key: gpu, value: "yes", effect: NoSchedule}, {key: gpu, effect: NoExecute}, {key: old, effect: NoSchedule}]}
- {apiVersion: v1, kind: Node, metadata: {name: $NS-b, labels: {in: $NS}}}
# No kubelet runs these pods, so only those without a grace period go at once.
drained:
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent},
   spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: &one [{name: one, image: a}]}}}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: default}, automountServiceAccountToken: false}
- {apiVersion: v1, kind: Node, metadata: {name: $NS-a, labels: {in: $NS}}}
- {apiVersion: v1, kind: Node, metadata: {name: $NS-b, labels: {in: $NS}}}
- {apiVersion: v1, kind: Node, metadata: {name: $NS-c}}
- &placed
  apiVersion: v1
  kind: Pod
  metadata: {name: managed, labels: {is: managed}, ownerReferences: &of-job [{apiVersion: batch/v1, kind: Job, name: j, controller: true}]}
  spec: &on-a {nodeName: $NS-a, terminationGracePeriodSeconds: 0, containers: *one}
- <<: *placed
  metadata: {name: agent, labels: {is: agent}, ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: agent, controller: true}]}
- <<: *placed
  metadata: {name: orphan, labels: {is: orphan}, ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: gone, controller: true}]}
- {<<: *placed, metadata: {name: bare, labels: {is: bare}, ownerReferences: [{apiVersion: batch/v1, kind: Job, name: j}]}}
- {<<: *placed, metadata: {name: data, labels: {is: data}, ownerReferences: *of-job}, spec: &with-data {<<: *on-a, volumes: [{name: v, emptyDir: {}}]}}
- {<<: *placed, metadata: {name: ended, labels: {is: ended}}, spec: *with-data, status: {phase: Succeeded}}
- {<<: *placed, metadata: {name: mirror, labels: {is: mirror}, annotations: {kubernetes.io/config.mirror: m}}}
- {<<: *placed, metadata: {name: other, ownerReferences: *of-job}, spec: {<<: *on-a, nodeName: $NS-b}}
- <<: *placed
  metadata: {name: guarded, labels: {is: guarded}, ownerReferences: *of-job}
  spec: {<<: *on-a, nodeName: $NS-c}
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: guard}, spec: {minAvailable: 1, selector: {matchLabels: {is: guarded}}},
   status: {observedGeneration: 1, disruptionsAllowed: 0, currentHealthy: 1, desiredHealthy: 1, expectedPods: 1}}
# These times are so old that their printed age changes once a year.
events:
- &event
  apiVersion: v1
  kind: Event
  metadata: {name: a}
  involvedObject: &about {apiVersion: v1, kind: Pod, name: $NS-p, namespace: $NS}
  type: Warning
  reason: BackOff
  message: " with \e[2J an escape\r, and blanks around it\n"
  count: 3
  firstTimestamp: "2001-07-01T00:00:00Z"
  lastTimestamp: "2009-07-01T00:00:00Z"
- {<<: *event, metadata: {name: b}, type: Normal, reason: Pulled, message: once, count: 1, lastTimestamp: "2005-07-01T00:00:00Z"}
- apiVersion: v1
  kind: Event
  metadata: {name: c}
  involvedObject: {<<: *about, apiVersion: apps/v1, kind: Deployment, name: web}
  type: Normal
  reason: Scaled
  action: Scale
  reportingComponent: example.com/scaler
  reportingInstance: one
  eventTime: "2002-07-01T00:00:00.000000Z"
  series: {count: 2, lastObservedTime: "2007-07-01T00:00:00.000000Z"}
- {apiVersion: v1, kind: Event, metadata: {name: d}, involvedObject: {<<: *about, name: q}}
kilns:
- {apiVersion: example.com/v1, kind: Kiln, metadata: {name: lines}, spec: {heat: 900, note: "one\ntwo"}}
- {apiVersion: example.com/v1, kind: Kiln, metadata: {name: return}, spec: {heat: 900, note: "\e[2Jone\rtwo"}}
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
# All rows of this state share one namespace, whose pod really runs. They only read the API.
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
