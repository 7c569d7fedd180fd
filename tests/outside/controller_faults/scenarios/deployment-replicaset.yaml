steps:
  - apply:
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec:
        replicas: 1
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec: {containers: [{name: main, image: "web:1"}]}
    expect: {deployment/web: Available}
  - patch: deployment/web
    with: [{op: replace, path: /spec/template/spec/containers/0/image, value: "web:2"}]
  - patch: deployment/web
    with: [{op: replace, path: /spec/template/spec/containers/0/image, value: "web:1"}]
    name: roll back
  - delete: deployment/web
