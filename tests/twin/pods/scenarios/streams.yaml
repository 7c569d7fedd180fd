# How exec, attach and port-forward end for clients that leave early, read late, or ask for only some streams.
only the requested streams are sent:
  steps:
  - until: ready
  - stream: {run: &both echo out; echo err >&2; exit 3, streams: [stdout]}
  - stream: {run: *both, streams: [stderr]}
  - stream: {run: head -c 300000 /dev/zero, streams: [stdin]}
  - stream: {run: *both, streams: [stdin, stdout, tty]}
  - stream: {run: *both, streams: [stdin, tty]}
  - stream: {run: *both, streams: [stdin, stdout, stderr, tty], over: [v5, v4]}
requests that are refused:
  others: {ended: {run: 'true'}}
  steps:
  - until: running, terminated ended
  - stream: {run: 'true', streams: []}
  - stream: {run: 'true', over: [v3]}
  - stream: {port: 9000, over: [v5, v1]}
  - stream: {run: 'true', container: ended}
  - stream: {container: ended, streams: [stdout]}
an upload arrives after its client has left:
  steps:
  - until: ready
  - stream: {run: 'echo here; sleep 1; wc -c >/tmp/$0', send: 20000, expect: here, then: leave}
  - exec: &six for i in $(seq 100); do [ $(cat /tmp/* 2>/dev/null | wc -l) = 6 ] && break; sleep 0.2; done; grep . /tmp/*
a command runs on without its client:
  steps:
  - until: ready
  - stream: {run: &later 'echo here; sleep 2; echo more; sleep 1; echo more; echo done >/tmp/$0', streams: [stdout], expect: here, then: leave}
  - exec: *six
a command on a terminal runs on without its client:
  steps:
  - until: ready
  - stream: {run: *later, streams: [stdin, stdout, tty], expect: here, then: leave}
  - exec: *six
a terminal is read after its client has left:
  depends: speed
  steps:
  - until: ready
  - stream: {run: 'echo here; timeout 8 cat; echo $? >/tmp/$0', streams: [stdin, stdout, tty], expect: here, then: leave}
  - exec: *six
the input of a command ends:
  steps:
  - until: ready
  - stream: {run: wc -c, send: 300000, then: end input, over: [spdy, v5]}
the input of a terminal ends:
  depends: speed
  steps:
  - until: ready
  - stream: {run: 'echo here; timeout 5 cat; exit $?', streams: [stdin, stdout, tty], expect: here, then: end input, over: [spdy, v5]}
a background process keeps the output open:
  steps:
  - until: ready
  - stream: {run: (sleep 3; echo late) & echo early}
a background process keeps a terminal open:
  depends: speed
  steps:
  - until: ready
  - stream: {run: "trap '' HUP; (sleep 6; echo late) & echo early", streams: [stdin, stdout, tty]}
a client that reads after a minute:
  depends: timer
  steps:
  - until: ready
  - stream: {run: sleep 50; echo late, pause: 55}
a client that reads much output late:
  depends: timer
  steps:
  - until: ready
  - stream: {run: head -c 1000000 /dev/zero, pause: 50}
a command that reads after a minute:
  depends: timer
  steps:
  - until: ready
  - stream: {run: sleep 55; head -c 1000000 | wc -c, send: 1000000}
attach sends only the requested streams:
  others:
    a: &answering {run: read line; echo out; echo err >&2; sleep 1, stdin: true}
    b: *answering
    c: *answering
  steps:
  - until: ready
  - stream: {container: a, over: [v4], send: "go\n", streams: [stdin, stdout]}
  - stream: {container: b, over: [v5], send: "go\n", streams: [stdin, stderr]}
  - stream: {container: c, over: [spdy], send: "go\n", streams: [stdin, stdout]}
an attached client leaves:
  others:
    a: &counting {run: read line; echo here; sleep 1; wc -c, stdin: true, stdinOnce: true}
    b: *counting
    c: *counting
  steps:
  - until: ready
  - stream: {container: a, over: [v4], <<: &leaving {send: "go\nmore\n", expect: here, then: leave}}
  - stream: {container: b, over: [v5], <<: *leaving}
  - stream: {container: c, over: [spdy], <<: *leaving}
  - until: terminated a, terminated b, terminated c
a terminal outlasts its attached clients:
  run: while read line; do echo here; done
  stdin: true
  stdinOnce: true
  tty: true
  pod: {terminationGracePeriodSeconds: 1}
  steps:
  - until: ready
  - stream: {streams: [stdin, stdout, tty], <<: *leaving}
  - exec: sleep 1; echo alive
a forwarded upload arrives after its client has left:
  first: (nc -ll -p 9000 -e sh -c 'echo here; sleep 1; wc -c | grep -vx 0 >>/tmp/got' &); until netstat -ltn | grep -q 9000; do sleep 0.1; done
  steps:
  - until: ready
  - stream: {port: 9000, send: 20000, expect: here, then: leave}
  - exec: for i in $(seq 100); do [ $(cat /tmp/* 2>/dev/null | wc -l) = 4 ] && break; sleep 0.2; done; cat /tmp/got
a forwarded connection is read after a minute:
  depends: timer
  first: (nc -ll -p 9000 -e sh -c 'sleep 50; echo late' &); until netstat -ltn | grep -q 9000; do sleep 0.1; done
  steps:
  - until: ready
  - stream: {port: 9000, pause: 55}
