# What the kubelet puts into volumes: files, modes and owners.
a ConfigMap:
  mounts: {/m: {configMap: {name: settings}, readOnly: false}}
  inside: [stat -Lc '%n %a %u %g' /m /m/..data /m/color, readlink /m/color, "ls -A /m | sed -E 's/[0-9]+/N/g'", touch /m/new, chmod +x /m/run.sh]
a Secret:
  mounts: {/m: {secret: {secretName: login}}}
  inside: [stat -Lc '%n %a %u %g' /m /m/user, stat -fc %T /m, echo >/m/user]
items with folders and modes:
  mounts: {/m: {configMap: {name: settings, defaultMode: 0440, items: [{key: color, path: a/b/c, mode: 0600}, {key: color, path: d}]}}}
  inside: [ls /m, stat -Lc '%n %a' /m/a /m/a/b /m/a/b/c /m/d, readlink /m/a]
a mode that was meant to be octal: {mounts: {/m: {secret: {secretName: login, defaultMode: 400}}}, inside: [stat -Lc %a /m/user]}
an item whose key is missing: {mounts: {/m: {configMap: {name: settings, items: [{key: colour, path: c}]}}}}
an optional item whose key is missing:
  mounts: {/m: {secret: {secretName: login, optional: true, items: [{key: nope, path: a}, {key: user, path: b}]}}}
  inside: [ls /m]
an item below another item: {mounts: {/m: {configMap: {name: settings, items: [{key: color, path: a}, {key: color, path: a/b}]}}}}
a missing ConfigMap: {mounts: {/m: {configMap: {name: missing}}}}
a missing Secret in a projection: {mounts: {/m: {projected: {sources: [{secret: {name: missing}}]}}}}
a missing optional ConfigMap: {mounts: {/m: {configMap: {name: missing, optional: true}}}, inside: [ls /m, test -L /m/..data]}
a missing Secret that no container mounts: {pod: {volumes: [{name: unused, secret: {secretName: missing}}]}}
root's Secret and another user:
  securityContext: {runAsUser: 1000}
  mounts: {/m: {secret: {secretName: login, defaultMode: 0400}}}
  inside: [cat /m/user]
fsGroup widens the mode of a private key:
  pod: {securityContext: {runAsUser: 1000, fsGroup: 2000}}
  mounts: {/m: {secret: {secretName: login, defaultMode: 0400}}}
  inside: [stat -Lc '%n %a %u %g' /m /m/..data /m/user, cat /m/user]
an emptyDir and another user:
  securityContext: {runAsUser: 1000}
  mounts: {/m: {emptyDir: {}}}
  inside: [stat -c '%a %u %g' /m, touch /m/a, chmod 700 /m]
an emptyDir with fsGroup:
  pod: {securityContext: {runAsUser: 1000, fsGroup: 2000}}
  mounts: {/m: {emptyDir: {}}}
  inside: [mkdir /m/a && stat -c '%n %a %u %g' /m /m/a]
an emptyDir at /tmp is not sticky: {mounts: {/tmp: {emptyDir: {}}}, inside: [stat -c %a /tmp]}
an emptyDir in memory is full at its limit:
  mounts: {/m: {emptyDir: {medium: Memory, sizeLimit: 1Mi}}}
  inside: [stat -c %a /m, cp /app/script /m && /m/script, 'dd if=/dev/zero of=/m/a bs=1M count=2 2>/dev/null; code=$?; rm /m/a; exit $code']
a medium in lower case: {mounts: {/m: {emptyDir: {medium: memory}}}}
labels and annotations as files:
  metadata: {labels: {b: two, a: one}, annotations: {note: "say \"hi\"\nü"}}
  mounts:
    /m: {downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}, {path: notes, fieldRef: {fieldPath: metadata.annotations}}]}}
  inside: [cat /m/labels, grep ^note /m/notes, stat -Lc %a /m /m/labels]
a file with the resources of a container that does not exist:
  mounts: {/m: {downwardAPI: {items: [{path: a, resourceFieldRef: {containerName: other, resource: limits.cpu}}]}}}
two sources of a projection have one key:
  objects: [{kind: ConfigMap, metadata: {name: more}, data: {color: red}}]
  mounts: {/m: {projected: {sources: [{configMap: {name: settings}}, {configMap: {name: more}}]}}}
  inside: [cat /m/color]
the token of root: {inside: &token [cd /run/secrets/kubernetes.io/serviceaccount && stat -Lc '%n %a %u %g' . *]}
the token of a user: {pod: {securityContext: {runAsUser: 1000}}, inside: *token}
the token of two users: {securityContext: {runAsUser: 1000}, others: {second: {securityContext: {runAsUser: 2000}}}, inside: *token}
the token with fsGroup: {pod: {securityContext: {fsGroup: 2000}}, inside: *token}
no token: {pod: {automountServiceAccountToken: false}, inside: [ls /run/secrets]}
a host directory that is missing: {mounts: {/m: {hostPath: {path: /no/such/path, type: Directory}}}, simulated: false}
a host directory that should be a file: {mounts: {/m: {hostPath: {path: /usr, type: File}, readOnly: true}}, simulated: false}
a host file whose folder is missing: {mounts: {/m: {hostPath: {path: /no/such/file, type: FileOrCreate}}}, simulated: false}
an emptyDir outlives a restart, and the root does not:
  pod: {restartPolicy: Always}
  mounts: {/m: {emptyDir: {}}}
  first: for folder in /m /tmp /dev/shm; do echo run >>$folder/runs; done
  steps: [until: ready, fail: main, until: 'restarts 1, ready', exec: grep -c run /m/runs /tmp/runs /dev/shm/runs]
a changed ConfigMap arrives late, and never by subPath:
  depends: speed
  mounts: {/m: {configMap: {name: settings}}, /one: {configMap: {name: settings}, subPath: color}}
  first: (until grep red /m/color; do sleep 1; done) &
  steps:
  - until: ready
  - wait: 8
  - patch: {kind: ConfigMap, name: settings, data: {color: red}}
  - wait: 10
  - exec: grep red /m/color
  - patch: {metadata: {annotations: {touched: 'yes'}}}
  - time: log red
  - exec: cat /one
a Secret that comes after its pod:
  mounts: {/m: {secret: {secretName: late}}}
  steps: [until: stuck, create: {kind: Secret, metadata: {name: late}}, look: ready]
