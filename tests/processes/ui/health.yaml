# Objects that are not healthy, and a CronJob.
{apiVersion: v1, kind: Namespace, metadata: {name: health}}
---
apiVersion: v1
kind: Pod
metadata: {name: unready, labels: {app: unready}}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: busybox, command: [sleep, "600"], readinessProbe: {exec: {command: ["false"]}}}]
---
{apiVersion: v1, kind: Service, metadata: {name: unready}, spec: {selector: {app: unready}, ports: [{port: 80}]}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: wrong-port}
spec: {defaultBackend: {service: {name: unready, port: {number: 81}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: lost}
spec: {parentRefs: [{name: nowhere}], rules: [{backendRefs: [{name: unready, port: 80}]}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly}
spec:
  schedule: "@daily"
  suspend: true
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: busybox, command: ["true"]}]}}}}
