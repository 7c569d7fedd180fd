# Where volumes can be mounted, and the mounts that every container has.
a Secret at /run/secrets: {mounts: {/run/secrets: {secret: {secretName: login}}}, simulated: false}
a Secret at /var/run/secrets: {mounts: {/var/run/secrets: {secret: {secretName: login}}}, inside: [ls /run/secrets]}
an emptyDir at /run: {mounts: {/run: {emptyDir: {}}}, inside: [ls /run/secrets/kubernetes.io/serviceaccount]}
a ConfigMap at /etc: {mounts: {/etc: {configMap: {name: settings}}}}
an emptyDir at /etc: {mounts: {/etc: {emptyDir: {}}}, inside: [ls /etc]}
a volume at the root: {mounts: {/: {configMap: {name: settings}}}}
a volume in /proc: {mounts: {/proc/mine: {emptyDir: {}}}}
a volume in /sys: {mounts: {/sys/mine: {emptyDir: {}}}}
a volume in /dev: {mounts: {/dev/mine: {emptyDir: {}}}, inside: [touch /dev/mine/a]}
a relative mount path: {mounts: {data: {configMap: {name: settings}}}, workingDir: /app, inside: [ls /data]}
one mount path with and without a slash:
  mounts: {/m: {configMap: {name: settings}}, /m/: {secret: {secretName: login}}}
  inside: [ls /m]
a volume hides the image's folder: {mounts: {/app: {configMap: {name: settings}}}, inside: [ls /app]}
a directory over a file: {mounts: {/app/config: {configMap: {name: settings}}}, simulated: false}
a directory below a file: {mounts: {/app/config/below: {emptyDir: {}}}, simulated: false}
a file over a directory: {mounts: {/app: {configMap: {name: settings}, subPath: color}}, simulated: false}
a file over a file:
  mounts: {/app/config: {configMap: {name: settings}, subPath: color}}
  inside: [cat /app/config, echo >>/app/config, sed -i s/blue/red/ /app/config 2>/dev/null, rm -f /app/config]
a misspelt subPath over a file: {mounts: {/app/config: {configMap: {name: settings}, subPath: colour}}, simulated: false}
a misspelt subPath becomes a directory: {mounts: {/app/new: {configMap: {name: settings}, subPath: colour}}, inside: [stat -c '%F %a' /app/new]}
a subPath below a key: {mounts: {/m: {configMap: {name: settings}, subPath: color/below}}}
a file inside a ConfigMap: {mounts: {/m: {configMap: {name: settings}}, /m/extra: {secret: {secretName: login}, subPath: user}}}
a file over a key of a ConfigMap:
  mounts: {/m: {configMap: {name: settings}}, /m/color: {secret: {secretName: login}, subPath: user}}
  inside: [cat /m/color]
a directory inside a ConfigMap: {mounts: {/m/a/b: {emptyDir: {}}, /m: {configMap: {name: settings}}}, inside: [ls /m, touch /m/a/b/c]}
a directory inside a read-only emptyDir: {mounts: {/m: {emptyDir: {}, readOnly: true}, /m/a: {configMap: {name: settings}}}}
a file inside an emptyDir:
  mounts: {/m: {emptyDir: {}}, /m/a: {configMap: {name: settings}, subPath: color}, /again: {emptyDir: {}}}
  inside: [cat /m/a, stat -c %F /again/a, chown -R 1000 /m]
a mount path through a link: {mounts: {/current/m: {configMap: {name: settings}}}, inside: [ls /app/m]}
a mount path that is a dangling link: {mounts: {/dangling: {configMap: {name: settings}}}, inside: [ls /nowhere/yet]}
the parents of a mount point belong to root:
  securityContext: {runAsUser: 1000}
  mounts: {/home/app/.config/tool: {emptyDir: {}}}
  inside: [mkdir /home/app/.config/other]
a new subPath of an emptyDir:
  pod: {securityContext: {fsGroup: 2000}}
  mounts: {/m: {emptyDir: {}, subPath: a/b}, /whole: {emptyDir: {}}}
  inside: [stat -c '%n %a %u %g' /whole/a /m]
a subPath from a variable:
  env: [{name: A, value: mine}]
  mounts: {/m: {emptyDir: {}, subPathExpr: $(A)}, /whole: {emptyDir: {}}}
  inside: [ls /whole]
a subPath from a missing variable: {mounts: {/m: {emptyDir: {}, subPathExpr: $(A)}}}
a subPath from an empty variable: {env: [{name: A, value: ''}], mounts: {/m: {emptyDir: {}, subPathExpr: logs/$(A)}}}
a subPath from an absolute variable: {env: [{name: A, value: /logs}], mounts: {/m: {emptyDir: {}, subPathExpr: $(A)}}}
a mount point cannot be removed or renamed into:
  mounts: {/m: {emptyDir: {}}}
  inside: [rmdir /m, mv /m /n, ln /app/config /m/link]
a read-only mount of an emptyDir: {mounts: {/m: {emptyDir: {}, readOnly: true}}, inside: [touch /m/a, test -w /m]}
a read-only root:
  securityContext: {readOnlyRootFilesystem: true}
  inside: [touch /tmp/a, echo >>/etc/resolv.conf, echo >>/etc/hostname, echo >>/etc/hosts, touch /dev/shm/a, touch /dev/a, ': >/dev/termination-log']
an image's VOLUME in a read-only root:
  image: volume:1
  securityContext: {readOnlyRootFilesystem: true}
  inside: [cat /app/config, touch /app/a]
the files in /etc are mounts:
  inside: [stat -c '%n %a %u' /etc/hosts /etc/hostname /etc/resolv.conf, sed -i s/a/b/ /etc/hosts 2>/dev/null, rm /etc/resolv.conf]
a file of one's own at /etc/hosts: {mounts: {/etc/hosts: {configMap: {name: settings}, subPath: color}}, inside: [cat /etc/hosts]}
the devices: {inside: [ls /dev | grep -v -e core -e mqueue | xargs, ls -d /dev/mqueue, stat -c '%n %a' /dev /dev/null /dev/shm /dev/termination-log]}
shared memory is small and runs no program: {inside: [cp /app/script /dev/shm && /dev/shm/script, fallocate -l 65M /dev/shm/a]}
an emptyDir at /dev/shm:
  mounts: {/dev/shm: {emptyDir: {medium: Memory, sizeLimit: 128Mi}}}
  inside: ["df -k /dev/shm | awk 'END {print $2}'"]
the kernel's files are read-only or hidden:
  inside:
  - awk '$2 == "/sys" || $2 == "/proc/sys" {print $2, substr($4, 1, 2)}' /proc/mounts | sort -u
  - cat /proc/keys /proc/timer_list 2>/dev/null | head -c1 | wc -c
  - ls /sys/firmware
