# Host names, the resolver's files, and Services.
the host name and /etc/hosts: {inside: [hostname; cat /etc/hostname, cat /etc/hosts, hostname -i]}
a subdomain: {pod: {hostname: web-0, subdomain: web}, inside: [hostname; hostname -f, tail -n1 /etc/hosts]}
the full name as the host name: {pod: {subdomain: web, setHostnameAsFQDN: true}, inside: [hostname; echo $HOSTNAME]}
a full name that is too long for a host name: {pod: {subdomain: a-subdomain-with-a-name-that-is-rather-long, setHostnameAsFQDN: true}}
a long name is cut: {metadata: {name: a-pod-with-a-name-that-is-longer-than-a-host-name-may-be-by-an-inch}, inside: [hostname]}
host aliases: {pod: {hostAliases: [{ip: 127.0.0.9, hostnames: [db, db.test]}]}, inside: [tail -n3 /etc/hosts]}
the search path: {inside: [grep ^search /etc/resolv.conf | cut -d' ' -f1-4, grep ^options /etc/resolv.conf]}
options of the resolver are merged:
  pod: {dnsConfig: {searches: [corp.test], options: [{name: ndots, value: '2'}, {name: edns0}]}}
  inside: [grep ^options /etc/resolv.conf | xargs -n1 | sort, "awk '/^search/ {print $NF}' /etc/resolv.conf"]
a resolver of one's own: {pod: {dnsPolicy: None, dnsConfig: {nameservers: [127.0.0.9], searches: [a.test]}}, inside: [cat /etc/resolv.conf]}
the policy Default is not the default: {pod: {dnsPolicy: Default}, inside: [grep -c NAMESPACE /etc/resolv.conf]}
the host's network has no cluster names: {pod: {hostNetwork: true}, inside: [grep -c NAMESPACE /etc/resolv.conf, head -n1 /etc/hosts]}
a server on localhost is not at the pod's address:
  first: httpd -p 127.0.0.1:8080 -h /www
  inside: ['wget -qO- 127.0.0.1:8080', 'wget -qO- $(hostname -i):8080']
a pod reaches itself through a Service:
  objects:
  - kind: Service
    metadata: {name: web}
    spec: {selector: {app: subject}, ports: [{name: good, port: 80, targetPort: http}, {name: bad, port: 81, targetPort: htpp}]}
  ports: [{name: http, containerPort: 8080}]
  first: httpd -p 8080 -h /www
  steps:
  - until: ready
  - exec: until timeout 2 wget -qO- web.NAMESPACE.svc.cluster.local. 2>/dev/null; do sleep 1; done
  - exec: timeout 2 wget -qO- web.NAMESPACE.svc.cluster.local.:81 2>/dev/null || exit 1
a headless Service does not name a pod that is not ready:
  objects: [{kind: Service, metadata: {name: web}, spec: {clusterIP: None, selector: {app: subject}}}]
  pod: {hostname: one, subdomain: web, readinessGates: [{conditionType: example.com/never}]}
  steps: [until: running, exec: nslookup -type=a one.web.NAMESPACE.svc.cluster.local. >/dev/null]
