# What the browser tests look at. The account `dev` has rights in this namespace only.
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: dev}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: dev}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
subjects: [{kind: ServiceAccount, name: dev, namespace: shop}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: checkout}
spec:
  selector: {matchLabels: {app: checkout}}
  template:
    metadata: {labels: {app: checkout}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: main, image: "py://json:loads"}]  # crashes for lack of an argument
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: main
          image: busybox
          command: [sh, -c, 'while :; do echo "INFO GET /cart/$((n+=1)) 200"; [ $((n % 5)) = 1 ] && echo "ERROR checkout timed out"; sleep 1; done']
          envFrom: [{configMapRef: {name: settings}}]
          ports: [{name: http, containerPort: 8080}]
---
apiVersion: v1
kind: Pod
metadata: {name: reports, labels: {app: reports}}
spec:
  serviceAccountName: dev
  containers: [{name: main, image: busybox, resources: {requests: {cpu: "4000"}}}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: archive}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: archive}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: checkout}, spec: {selector: {app: checkout}, ports: [{port: 8080}]}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: storefront}
spec:
  ingressClassName: none
  rules:
    - host: shop.example
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}
          - {path: /pay, pathType: Prefix, backend: {service: {name: checkout, port: {number: 8080}}}}
          - {path: /help, pathType: Prefix, backend: {service: {name: helpdesk, port: {number: 8080}}}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {CURRENCY: EUR, OPEN: "yes", SINCE: "2020-01-01"}}
---
{apiVersion: v1, kind: Secret, metadata: {name: database}, stringData: {password: sésame}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: coupons.shop.example}
spec:
  group: shop.example
  scope: Namespaced
  names: {plural: coupons, kind: Coupon}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
      subresources: {scale: {specReplicasPath: .spec.copies, statusReplicasPath: .status.copies}}
      additionalPrinterColumns:
        - {name: Discount, type: string, jsonPath: .spec.discount}
        - {name: Serial, type: integer, jsonPath: .spec.serial}
