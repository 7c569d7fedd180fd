# Services, their names, and port-forward.
port-forward reaches localhost, but no closed port:
  first: httpd -p 127.0.0.1:8080 -h /www
  steps: [until: ready, forward: 8080, forward: 7777]
port-forward reports a reset:
  first: (nc -ll -p 9000 -e sleep 2 &); until nc 127.0.0.1 9000 -e true 2>/dev/null; do sleep 0.1; done
  steps: [until: ready, forward: 9000]
an ExternalName that is an address has none:
  objects:
  - {kind: Service, metadata: {name: address}, spec: {type: ExternalName, externalName: 127.0.0.7}}
  - {kind: Service, metadata: {name: alias}, spec: {type: ExternalName, externalName: kubernetes.default.svc.cluster.local}}
  steps:
  - until: ready
  - exec: until nslookup -type=a alias.NAMESPACE.svc.cluster.local. | grep 'canonical name'; do sleep 1; done
  - exec: nslookup -type=a address.NAMESPACE.svc.cluster.local. | tail -n+3
a Service with a wrong targetPort is closed:
  objects:
  - kind: Service
    metadata: {name: web}
    spec: &service {selector: {app: subject}, ports: [{name: good, port: 8080}, {name: bad, port: 8000, targetPort: 7777}]}
  first: httpd -p 8080 -h /www
  steps: &probing
  - until: ready
  - exec: until timeout 2 wget -qO- web.NAMESPACE.svc.cluster.local.:8080 2>/dev/null; do sleep 1; done
  - exec: nc web.NAMESPACE.svc.cluster.local. 8000 -e true 2>/dev/null
a Service with affinity and a wrong targetPort is closed:
  objects: [{kind: Service, metadata: {name: web}, spec: {<<: *service, sessionAffinity: ClientIP}}]
  first: httpd -p 8080 -h /www
  steps: *probing
