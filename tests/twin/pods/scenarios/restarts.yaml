# Restart policies, init containers and sidecars.
Never after a failure: {steps: [until: ready, fail: main, look: ended]}
OnFailure after a success: {pod: {restartPolicy: OnFailure}, steps: [until: ready, finish: main, look: ended]}
OnFailure after a failure: {pod: {restartPolicy: OnFailure}, steps: [until: ready, fail: main, look: 'restarts 1, ready']}
Always after a success: {pod: {restartPolicy: Always}, steps: [until: ready, finish: main, look: 'restarts 1, ready']}
the statuses are not in the order of the containers: {others: {helper: {}}}
one of two containers fails: {others: {second: {}}, steps: [until: ready, fail: second, look: terminated second, finish: main, look: ended]}
one of two containers cannot start: {others: {second: {command: [missing]}}, steps: [look: 'running, terminated second']}
one of two images is missing: {others: {second: {image: 'missing:1', imagePullPolicy: Never}}, steps: [look: 'running, stuck']}
the logs of a crash loop:
  depends: speed
  pod: {restartPolicy: Always}
  mounts: {/m: {emptyDir: {}}}
  run: echo >>/m/runs; wc -l </m/runs; exit 1
  steps: [look: 'restarts 1, reason CrashLoopBackOff', logs: {}, logs: {previous: true}]
the previous log of a running container:
  pod: {restartPolicy: Always}
  mounts: {/m: {emptyDir: {}}}
  first: echo >>/m/runs; wc -l </m/runs
  steps: [until: ready, fail: main, until: 'restarts 1, ready', logs: {}, logs: {previous: true}]
the back-off grows: {depends: speed, pod: {restartPolicy: Always}, run: exit 1, steps: [until: restarts 1, time: restarts 3]}
a start that fails again and again: {depends: speed, pod: {restartPolicy: Always}, command: [missing], steps: [look: 'restarts 1, reason CrashLoopBackOff']}
a new image restarts the container:
  pod: {restartPolicy: Always}
  simulated: false
  steps: &new_image [until: ready, patch: {spec: {containers: [{name: main, image: 'REGISTRY/twin/volume:1'}]}}, look: 'restarts 1, ready']
a new image under Never: {steps: *new_image, simulated: false}
init containers run in order:
  init: {one: {run: echo one >>/dev/shm/order}, two: {run: echo two >>/dev/shm/order}}
  inside: [cat /dev/shm/order]
  simulated: true
an init container that is still running: {init: {one: {}, two: {run: 'true'}}, steps: [look: running one, finish: one, look: ready]}
an init container fails under Never: {init: {one: {run: exit 2}, two: {run: 'true'}}}
an init container fails once under Always:
  pod: {restartPolicy: Always}
  init: {one: {}}
  steps: [until: running one, fail: one, look: 'restarts 1, running one', finish: one, look: ready]
an init container cannot start: {init: {one: {command: [missing]}}}
a restart does not repeat the init container:
  pod: {restartPolicy: Always}
  init: {one: {run: echo one >>/dev/shm/order}}
  steps: [until: ready, fail: main, until: 'restarts 1, ready', exec: cat /dev/shm/order]
a sidecar ends with the program: {init: &sidecar {side: {restartPolicy: Always}}, steps: [look: ready, finish: main, look: 'ended, terminated side']}
a sidecar's failure at the end does not count:
  init: {side: {restartPolicy: Always, first: trap 'exit 9' TERM}}
  steps: [until: ready, finish: main, look: 'ended, terminated side']
a sidecar restarts under Never: {init: *sidecar, steps: [until: ready, fail: side, look: 'restarts 1, ready']}
a sidecar that is not ready:
  init: {side: {restartPolicy: Always, readinessProbe: {exec: {command: ['false']}}}}
  steps: [look: 'running, event Unhealthy']
a sidecar that has not started:
  init: {side: {restartPolicy: Always, startupProbe: {exec: {command: ['false']}, failureThreshold: 100}}}
  steps: [until: running side, wait: 3, look: event Unhealthy]
an init container fails behind a sidecar:
  init: {side: {restartPolicy: Always}, one: {}}
  steps: [until: running one, fail: one, look: 'ended, terminated side']
