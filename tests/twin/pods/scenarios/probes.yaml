# Probes. Those that need a server wait two seconds for it.
a command that passes: {readinessProbe: {exec: {command: ['true']}}}
a command that fails: {readinessProbe: {exec: {command: ['false']}}, steps: &unhealthy [look: 'running, event Unhealthy']}
a reference in a command: {env: [{name: F, value: /app/config}], readinessProbe: {exec: {command: [cat, $(F)]}}}
a reference to a variable of a ConfigMap:
  env: [{name: F, valueFrom: {configMapKeyRef: {name: settings, key: color}}}]
  readinessProbe: {exec: {command: [test, $(F), '=', blue]}}
  steps: *unhealthy
a readiness command that does not exist: {readinessProbe: {exec: {command: [curl]}}, steps: *unhealthy}
a liveness command that does not exist: {depends: probe, livenessProbe: {exec: {command: [curl]}, failureThreshold: 1, initialDelaySeconds: 2}, watch: 9}
a startup command that does not exist: {depends: probe, startupProbe: {exec: {command: [curl]}, failureThreshold: 1, initialDelaySeconds: 2}, watch: 9}
a liveness script without a first line:
  depends: speed
  livenessProbe: {exec: {command: [/app/no-shebang]}, initialDelaySeconds: 3}
  steps: &killed [look: ended]
a command that takes too long: {depends: probe, readinessProbe: {exec: {command: [sleep, '3']}, timeoutSeconds: 1}, watch: 6}
a command runs as the container's user:
  securityContext: {runAsUser: 1000}
  workingDir: /app
  readinessProbe: {exec: {command: [sh, -c, 'test `id -u`$PWD = 1000/app']}}
a page that exists: {depends: probe, first: &server httpd -p 8080 -h /www, readinessProbe: {httpGet: {port: 8080}, initialDelaySeconds: 2}}
a page that does not exist: {depends: probe, first: *server, readinessProbe: {httpGet: {port: 8080, path: /healthz}}, watch: 4}
a path without a slash, with a query: {depends: probe, first: *server, readinessProbe: {httpGet: {port: 8080, path: 'index.html?a=b'}, initialDelaySeconds: 2}}
a redirect to a page that exists: {depends: probe, first: *server, readinessProbe: {httpGet: {port: 8080, path: /folder}, initialDelaySeconds: 2}}
a redirect to a page that does not exist: {depends: probe, first: httpd -p 8080, readinessProbe: {httpGet: {port: 8080, path: /app}}, watch: 4}
HTTPS to a plain server: {depends: probe, first: *server, readinessProbe: {httpGet: {port: 8080, scheme: HTTPS}, timeoutSeconds: 1}, watch: 4}
gRPC to a plain server: {depends: probe, first: *server, readinessProbe: {grpc: {port: 8080}, timeoutSeconds: 1}, watch: 4}
the headers of a request:
  depends: speed
  first: (sleep 3600 | nc -l -p 8080 >/tmp/request) &
  readinessProbe: {httpGet: {port: 8080, httpHeaders: [{name: Host, value: shop.test}, {name: x-mine, value: a}]}, timeoutSeconds: 1}
  steps: [until: 'running, event Unhealthy', exec: 'until test -s /tmp/request; do sleep 1; done; sort /tmp/request']
a server that listens only on localhost: {depends: probe, first: 'httpd -p 127.0.0.1:8080', readinessProbe: {tcpSocket: {port: 8080}}, watch: 4}
the wrong port: {first: *server, readinessProbe: {tcpSocket: {port: 8081}}, steps: *unhealthy}
a port by name:
  depends: probe
  first: *server
  ports: [{name: http, containerPort: 8080}]
  readinessProbe: {httpGet: {port: http}, initialDelaySeconds: 2}
  simulated: true
a readiness port that the container does not name: {depends: probe, first: *server, readinessProbe: {httpGet: {port: http}}, watch: 4, simulated: true}
a liveness port that the container does not name: {depends: probe, livenessProbe: {tcpSocket: {port: http}, failureThreshold: 1}, watch: 6, simulated: true}
a startup port that the container does not name: {depends: probe, startupProbe: {httpGet: {port: http}, failureThreshold: 1}, watch: 6, simulated: true}
a port that another container names:
  depends: speed
  others: {server: {first: *server, ports: [{name: http, containerPort: 8080}]}}
  readinessProbe: {httpGet: {port: http}}
  watch: 4
  simulated: true
readiness comes and goes:
  readinessProbe: {exec: {command: [test, '!', -e, /tmp/busy]}, failureThreshold: 1}
  steps: [until: ready, exec: touch /tmp/busy, look: unready, exec: rm /tmp/busy, look: ready]
a failed liveness probe restarts the container:
  pod: {restartPolicy: Always}
  livenessProbe: &until_sick {exec: {command: [test, '!', -e, /tmp/sick]}, failureThreshold: 2}
  steps: &restarted [until: ready, exec: touch /tmp/sick, look: 'restarts 1, ready']
a failed liveness probe and a clean exit under OnFailure: {pod: {restartPolicy: OnFailure}, livenessProbe: *until_sick, steps: *restarted}
a failed startup probe: {depends: speed, startupProbe: {exec: {command: ['false']}, initialDelaySeconds: 3}, steps: *killed}
a startup probe holds back the others:
  startupProbe: {exec: {command: ['false']}, failureThreshold: 100}
  livenessProbe: {exec: {command: [touch, /tmp/probed]}}
  readinessProbe: {exec: {command: [touch, /tmp/probed]}}
  steps: [until: running, wait: 3, look: event Unhealthy, exec: ls /tmp]
a readiness gate:
  pod: {readinessGates: [{conditionType: example.com/open}]}
  steps: [look: running, patch: {subresource: status, status: {conditions: [{type: example.com/open, status: 'True'}]}}, look: ready]
the initial delay: {depends: speed, readinessProbe: {exec: {command: ['true']}, initialDelaySeconds: 15}, steps: [until: running, time: ready]}
the success threshold:
  depends: timer
  readinessProbe: {exec: {command: [test, -e, /tmp/up]}, successThreshold: 6, periodSeconds: 2}
  steps: [until: 'running, event Unhealthy', exec: touch /tmp/up, time: ready]
the period includes the timeout:
  depends: speed
  first: (sleep 3600 | nc -ll -p 8080 -e sleep 60) &
  startupProbe: {httpGet: {port: 8080}, periodSeconds: 5, timeoutSeconds: 4, failureThreshold: 6}
  steps: [until: running, time: ended]
a slow server under the default liveness probe:
  depends: speed
  first: (sleep 21; httpd -p 8080) &
  livenessProbe: {tcpSocket: {port: 8080}, periodSeconds: 10}
  watch: 35
the grace period of a probe:
  depends: timer
  first: trap '' TERM
  livenessProbe: {<<: *until_sick, terminationGracePeriodSeconds: 8}
  steps: [until: ready, exec: touch /tmp/sick, time: ended]
