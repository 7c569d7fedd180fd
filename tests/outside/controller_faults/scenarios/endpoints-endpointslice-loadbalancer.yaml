steps:
  - apply:
      apiVersion: v1
      kind: Service
      metadata: {name: web}
      spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
  - apply:
      apiVersion: v1
      kind: Pod
      metadata: {name: web, labels: {app: web}}
      spec: {containers: [{name: main, image: web}]}
    expect: {endpoints/web: '{.subsets[0].addresses[0].targetRef.name}=web'}
  - patch: service/web
    with: [{op: replace, path: /spec/ports/0/targetPort, value: 8080}]
  - delete: service/web
