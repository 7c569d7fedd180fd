# Signals, grace periods, deadlines and termination messages.
a program without a handler is killed: {command: [sleep, '3600'], pod: {terminationGracePeriodSeconds: 2}, steps: [until: ready]}
a shell does not pass the signal on:
  run: sh -c "trap 'echo child >/dev/termination-log' TERM; echo up; sleep 3600 & wait"; echo after
  pod: {terminationGracePeriodSeconds: 2}
  steps: [until: ready, until: log up]
the image's stop signal: {image: 'configured:1'}
an exit code after the signal: {first: trap 'exit 143' TERM, pod: {restartPolicy: Always}}
the grace period: {depends: timer, first: &deaf trap '' TERM, pod: {terminationGracePeriodSeconds: 12}, steps: [until: ready, delete: null, time: gone]}
a deletion with a shorter grace period: {depends: timer, first: *deaf, steps: [until: ready, delete: 8, time: gone]}
a terminating pod stays ready and answers: {depends: speed, first: *deaf, steps: [until: ready, delete: 15, wait: 3, look: now, exec: echo here]}
sidecars stop last, in reverse order:
  init:
    one: {restartPolicy: Always, first: trap 'cat /dev/shm/order >/dev/termination-log; exit' TERM}
    two: {restartPolicy: Always, first: trap 'sleep 1; echo two >>/dev/shm/order; exit' TERM}
  first: trap 'sleep 2; echo main >>/dev/shm/order; exit' TERM
deleted during an init container: {init: {one: {}}, steps: [until: running one]}
deleted with a finalizer before it runs:
  metadata: {finalizers: [example.com/hold]}
  mounts: {/m: {configMap: {name: missing}}}
  steps: [until: stuck, delete: null, look: ended, patch: {metadata: {finalizers: null}}]
the deadline of a running pod: {simulated: false, steps: [until: ready, wait: 1, patch: {spec: {activeDeadlineSeconds: 1}}, look: 'ended, terminated']}
the deadline of a pod that cannot start:
  envFrom: [{configMapRef: {name: missing}}]
  steps: [until: stuck, wait: 1, patch: {spec: {activeDeadlineSeconds: 1}}, look: ended, wait: 4, look: now]
a message after a success: {run: echo done >/dev/termination-log}
a message of a user, at a path of its own: {run: echo done >/app/result, terminationMessagePath: /app/result, securityContext: {runAsUser: 1000}}
a message that is too long: {run: seq 2000 >/dev/termination-log}
the log as the message: {run: seq 200; exit 1, terminationMessagePolicy: FallbackToLogsOnError}
no log as the message after a success: {run: echo fine, terminationMessagePolicy: FallbackToLogsOnError}
a message path that is a directory: {terminationMessagePath: /tmp, simulated: false}
a message path in a ConfigMap: {terminationMessagePath: /m/result, mounts: {/m: {configMap: {name: settings}}}}
