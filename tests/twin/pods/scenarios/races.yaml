# What happens only sometimes on Kubernetes. Each is tried many times, and the rates are compared.
a program that exits at once is seen ready: {depends: speed, tries: 16, run: exit 1, steps: [until: ended, ever: ready]}
a program that exits after two seconds is seen ready: {depends: speed, tries: 8, run: sleep 2; exit 1, steps: [until: ended, ever: ready]}
an early line is in the log when the pod is ready:
  depends: speed
  tries: 16
  run: trap exit TERM; sleep 0.15; echo hello; sleep 3600 & wait
  steps: [until: ready, logged: hello]
an exit shows before the terminal phase:
  depends: speed
  tries: 8
  steps: [until: ready, finish: main, until: ended, ever: 'terminated, phase Running']
a pod is seen unready before its first probe passes:
  depends: speed
  tries: 8
  readinessProbe: {exec: {command: ['true']}}
  steps: [until: ready, ever: 'running, unready']
a container that its probe restarts is seen terminated:
  depends: speed
  tries: 8
  pod: {restartPolicy: Always}
  livenessProbe: {exec: {command: [test, '!', -e, /tmp/sick]}, failureThreshold: 2}
  steps: [until: ready, exec: touch /tmp/sick, until: 'restarts 1, ready', ever: terminated]
