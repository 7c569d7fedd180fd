steps:
  - apply:
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: web}
      spec:
        replicas: 2
        persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Delete}
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec: {containers: [{name: main, image: "web:1"}]}
        volumeClaimTemplates:
          - metadata: {name: data}
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
    expect: {statefulset/web: '{.status.readyReplicas}=2'}
  - patch: statefulset/web
    with: {spec: {replicas: 1}}
  - patch: statefulset/web
    with: [{op: replace, path: /spec/template/spec/containers/0/image, value: "web:2"}]
  - delete: statefulset/web
