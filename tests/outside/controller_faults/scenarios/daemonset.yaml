nodes: 2
steps:
  - apply:
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: web}
      spec:
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec: {containers: [{name: main, image: "web:1"}]}
    expect: {daemonset/web: '{.status.numberReady}=2'}
  - patch: daemonset/web
    with: [{op: replace, path: /spec/template/spec/containers/0/image, value: "web:2"}]
  - delete: daemonset/web
