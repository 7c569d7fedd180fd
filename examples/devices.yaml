# Two pods with two GPUs each, for a cluster of `kctl cluster up --devices gpu=2`. See `kctl help devices`.
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: two-gpus
spec:
  spec:
    devices:
      requests:
        - name: gpus
          exactly:
            deviceClassName: gpu.kubeling.dev
            count: 2
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trainer
spec:
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: trainer
  template:
    metadata:
      labels:
        app: trainer
    spec:
      terminationGracePeriodSeconds: 1
      resourceClaims:
        - name: gpus
          resourceClaimTemplateName: two-gpus
      containers:
        - name: trainer
          image: busybox
          command: [sleep, '86400']
          resources:
            claims:
              - name: gpus
