# What a process inherits, and what `kubectl exec` and `kubectl logs` give.
the program is process 1: {inside: [echo $$ $PPID, kill -KILL $$; echo survived]}
no signal is blocked or ignored: {command: [grep, -e, SigBlk, -e, SigIgn, /proc/self/status]}
only three descriptors are open: {command: [ls, /proc/self/fd]}
the standard streams: {run: "for n in 0 1 2; do stat -Lc %F /proc/1/fd/$n; done"}
a terminal: {tty: true, stdin: true, run: 'test -t 0 && test -t 1 && echo $TERM; sleep 1'}
an open input keeps a shell alive: {depends: timer, stdin: true, command: [sh], pod: {terminationGracePeriodSeconds: 1}, watch: 3}
a daemon ends with the program that started it: {run: sleep 3600 & echo started}
containers do not see each other's processes:
  depends: probe
  init: {server: {restartPolicy: Always, first: httpd -p 8080, startupProbe: &listening {tcpSocket: {port: 8080}, initialDelaySeconds: 2, failureThreshold: 30}}}
  inside: ["ps -o args | grep -c '^httpd'", 'wget -qO- 127.0.0.1:8080/www/']
a shared process namespace:
  pod: {shareProcessNamespace: true}
  run: test $$ != 1 && kill -TERM $$; echo survived
two containers want one port:
  depends: probe
  init: {server: {restartPolicy: Always, first: httpd -p 8080, startupProbe: *listening}}
  inside: [httpd -p 8080]
exec has the container's user, folder and variables:
  workingDir: /app
  env: [{name: A, value: a}]
  securityContext: {runAsUser: 1000}
  steps: [until: ready, exec: id; pwd; echo $A $HOME; umask, exec: [echo, $(A)], exec: exit 7, exec: kill -KILL $$]
exec of what cannot run: {steps: [until: ready, exec: [bash], exec: [/app/config], exec: [/app/no-shebang]]}
exec has the container's restrictions:
  securityContext: {capabilities: {drop: [ALL]}, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false}
  steps: [until: ready, exec: grep -e CapEff -e NoNewPrivs /proc/self/status, exec: touch /a]
exec in a pod that has ended: {run: 'true', steps: [until: ended, exec: 'true']}
exec and logs of a container that waits: {image: 'missing:1', imagePullPolicy: Never, steps: [until: stuck, exec: 'true', logs: {}]}
exec writes to the container's log: {steps: [until: ready, exec: echo hello >/proc/1/fd/1, until: log hello, logs: {}]}
parts of a log:
  run: seq 5; printf unfinished
  steps: [until: ended, logs: {tailLines: 2}, logs: {tailLines: 0}, logs: {limitBytes: 3}, logs: {previous: true}, logs: {follow: true}]
odd bytes in a log: {run: 'printf ''a\r\nb\377\0c\n\n'''}
a long line in a log: {run: 'seq -s , 9000', steps: [until: ended, logs: {tailLines: 1}]}
an ephemeral container:
  simulated: false
  steps:
  - until: ready
  - patch:
      subresource: ephemeralcontainers
      spec: {ephemeralContainers: [{name: debug, image: 'REGISTRY/twin/plain:1', targetContainerName: main, command: [sh, -c, cat /proc/1/root/app/config; ls /run; exit 4]}]}
  - look: terminated debug
