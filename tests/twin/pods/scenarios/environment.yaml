# The variables that a program gets.
all variables of a plain pod: {inside: ["tr '\\0' '\\n' </proc/1/environ | cut -d= -f1 | sort | xargs"]}
the defaults of the runtime: {inside: [echo $PATH, echo $HOME $HOSTNAME, echo $KUBERNETES_SERVICE_PORT]}
the pod overrides the image:
  image: configured:1
  env: [{name: A, value: ''}, {name: C, value: $(B)}]
  inside: ['echo "$A,$B,$C"', pwd]
a reference to a later variable:
  env: [{name: A, value: $(B)}, {name: B, value: b}, {name: C, value: $(A)$(B)}]
  inside: [echo $A $C]
a variable that is set twice: {env: [{name: A, value: one}, {name: A, value: $(A)-two}], inside: [echo $A]}
HOME and HOSTNAME of the pod: {env: [{name: HOME, value: /x}, {name: HOSTNAME, value: mine}], inside: [echo $HOME $HOSTNAME]}
an empty HOME: {env: [{name: HOME, value: ''}], inside: [echo $HOME]}
whole objects with a prefix:
  envFrom: [{configMapRef: {name: settings}, prefix: P_}, {secretRef: {name: login}}]
  env: [{name: user, value: not-$(user)}]
  inside: [echo $P_color $user $word, "tr '\\0' '\\n' </proc/1/environ | grep ^P_run"]
a key that begins with a digit:
  objects: [{kind: ConfigMap, metadata: {name: odd}, data: {1st: a}}]
  envFrom: [{configMapRef: {name: odd}}]
  inside: ["tr '\\0' '\\n' </proc/1/environ | grep ^1st"]
a reference in a ConfigMap's value:
  objects: [{kind: ConfigMap, metadata: {name: odd}, data: {B: $(A)}}]
  env: [{name: A, value: a}, {name: B, valueFrom: {configMapKeyRef: {name: odd, key: B}}}]
  inside: [echo $B]
a missing ConfigMap: {envFrom: [{configMapRef: {name: missing}}]}
a missing Secret: {env: [{name: A, valueFrom: {secretKeyRef: {name: missing, key: a}}}]}
a missing key: {env: [{name: A, valueFrom: {configMapKeyRef: {name: settings, key: colour}}}]}
optional sources that are missing:
  envFrom: [{secretRef: {name: missing, optional: true}}]
  env: [{name: A, valueFrom: {configMapKeyRef: {name: settings, key: colour, optional: true}}}]
  inside: ['echo ${A-unset}']
a key of binaryData:
  objects: [{kind: ConfigMap, metadata: {name: odd}, binaryData: {a: YQ==}}]
  env: [{name: A, valueFrom: {configMapKeyRef: {name: odd, key: a}}}]
a Secret that ends with a newline:
  objects: [{kind: Secret, metadata: {name: odd}, data: {A: YQo=}}]
  envFrom: [{secretRef: {name: odd}}]
  inside: ['echo "[$A]"']
a Secret with a zero byte:
  objects: [{kind: Secret, metadata: {name: odd}, data: {A: YQBi}}]
  envFrom: [{secretRef: {name: odd}}]
a Secret that was not encoded, and so is not UTF-8:
  objects: [{kind: Secret, metadata: {name: odd}, data: {A: password}}]
  envFrom: [{secretRef: {name: odd}}]
a value past the kernel's 128 KiB:
  command: [echo, ran]
  env:
  - {name: A, value: 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef}
  - {name: B, value: $(A)$(A)$(A)$(A)$(A)$(A)$(A)$(A)$(A)$(A)$(A)$(A)$(A)}
  - {name: C, value: $(B)$(B)$(B)$(B)$(B)$(B)$(B)$(B)$(B)$(B)$(B)$(B)$(B)}
  - {name: D, value: $(C)$(C)$(C)$(C)$(C)$(C)$(C)$(C)$(C)$(C)$(C)$(C)$(C)}
fields of the pod:
  env:
  - {name: A, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
  - {name: B, valueFrom: {fieldRef: {fieldPath: "metadata.labels['missing']"}}}
  - {name: C, valueFrom: {fieldRef: {fieldPath: spec.serviceAccountName}}}
  - {name: D, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
  inside: ['echo $A,${B-unset},$C,$D']
resources are rounded up:
  resources: {requests: {cpu: 10m, memory: 1500Ki}}
  env:
  - {name: A, valueFrom: {resourceFieldRef: {resource: requests.cpu}}}
  - {name: B, valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: 1Mi}}}
  - {name: C, valueFrom: {resourceFieldRef: {resource: limits.memory}}}
  inside: [echo $A $B, test $C -gt 100000000]
resources of a container that does not exist:
  env: [{name: A, valueFrom: {resourceFieldRef: {containerName: other, resource: requests.cpu}}}]
a Service sets the variable that a program reads as its port:
  depends: speed
  objects: &redis [{kind: Service, metadata: {name: my-redis}, spec: {ports: [{name: the-db, port: 6379}]}}]
  init: {pause: {run: sleep 1}}
  inside: ["env | grep ^MY_REDIS | sed -E 's/([0-9]+[.]){3}[0-9]+/IP/' | sort"]
without service links:
  objects: *redis
  pod: {enableServiceLinks: false}
  inside: [env | grep -c ^MY_REDIS, env | grep -c ^KUBERNETES_]
a restart reads the ConfigMap again:
  pod: {restartPolicy: Always}
  envFrom: [{configMapRef: {name: settings}}]
  steps:
  - until: ready
  - patch: {kind: ConfigMap, name: settings, data: {color: red}}
  - exec: echo $color
  - fail: main
  - until: restarts 1, ready
  - exec: echo $color
