# Lifecycle hooks. What they write to the termination log shows in the pod's last status.
postStart ends before the container is ready:
  lifecycle: {postStart: {exec: {command: [sh, -c, sleep 2; echo hook | tee /tmp/done]}}}
  steps: [look: ready, exec: cat /tmp/done, logs: {}]
postStart fails: {depends: speed, lifecycle: {postStart: {exec: {command: [sh, -c, sleep 2; exit 1]}}}, steps: &killed [look: ended]}
postStart does not exist:
  command: [sleep, '3600']
  pod: {terminationGracePeriodSeconds: 1}
  lifecycle: {postStart: {exec: {command: [bash]}}}
  steps: *killed
postStart is not expanded:
  env: [{name: A, value: a}]
  lifecycle: {postStart: {exec: {command: [touch, /tmp/$(A)]}}}
  steps: [until: ready, exec: ls /tmp]
postStart gets 404:
  depends: probe
  init: {server: {restartPolicy: Always, first: httpd -p 8080, startupProbe: {tcpSocket: {port: 8080}, initialDelaySeconds: 2, failureThreshold: 30}}}
  lifecycle: {postStart: {httpGet: {port: 8080, path: /missing}}}
postStart finds no server:
  command: [sleep, '3600']
  pod: {terminationGracePeriodSeconds: 1}
  lifecycle: {postStart: {httpGet: {port: 8080}}}
  steps: *killed
postStart with tcpSocket:
  command: [sleep, '3600']
  pod: {terminationGracePeriodSeconds: 1}
  lifecycle: {postStart: {tcpSocket: {port: 8080}}}
  steps: *killed
postStart holds back the next container:
  lifecycle: {postStart: {exec: {command: [sh, -c, sleep 2; touch /dev/shm/done]}}}
  others: {second: {inside: [ls /dev/shm]}}
a failed postStart runs preStop:
  depends: speed
  lifecycle:
    postStart: {exec: {command: [sh, -c, sleep 2; exit 1]}}
    preStop: &note {exec: {command: [sh, -c, echo hook >>/dev/termination-log]}}
  steps: *killed
preStop comes before the signal: {first: trap 'echo signal >>/dev/termination-log; exit' TERM, lifecycle: {preStop: *note}}
preStop fails: {lifecycle: {preStop: {exec: {command: ['false']}}}}
preStop does not exist: {lifecycle: {preStop: {exec: {command: [bash]}}}}
preStop gets 404: {first: httpd -p 8080, lifecycle: {preStop: {httpGet: {port: 8080, path: /missing}}}}
preStop names a port that does not exist: {lifecycle: {preStop: {httpGet: {port: http}}}, simulated: true}
preStop does not run when the program exits: {lifecycle: {preStop: *note}, steps: [until: ready, finish: main, look: ended]}
preStop runs after a failed liveness probe:
  depends: speed
  lifecycle: {preStop: *note}
  livenessProbe: {exec: {command: ['false']}, initialDelaySeconds: 3}
  steps: *killed
preStop sleeps: {depends: timer, simulated: true, lifecycle: {preStop: {sleep: {seconds: 12}}}, steps: &timed [until: ready, delete: null, time: gone]}
preStop outlasts the grace period:
  depends: timer
  pod: {terminationGracePeriodSeconds: 10}
  lifecycle: {preStop: {exec: {command: [sleep, '60']}}}
  steps: *timed
preStop uses up part of the grace period:
  depends: timer
  pod: {terminationGracePeriodSeconds: 16}
  first: trap '' TERM
  lifecycle: {preStop: {sleep: {seconds: 10}}}
  steps: *timed
