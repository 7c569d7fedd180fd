# Users, groups, capabilities and what they allow.
root by default: {inside: [id, grep -e ^Cap -e ^NoNewPrivs /proc/self/status, umask]}
a user of the image's passwd: {securityContext: {runAsUser: 1000}, inside: [id, echo $HOME, grep ^Cap /proc/self/status]}
a user that the image does not know: {securityContext: {runAsUser: 4321}, inside: [id, echo $HOME, whoami]}
a user id of OpenShift's size: {securityContext: {runAsUser: 1000680000}, inside: [id -u]}
a user may not write the image: {securityContext: {runAsUser: 1000}, inside: [echo >>/etc/passwd, mkdir /data, touch /run/a.pid, touch /home/app/a, echo >>/etc/hosts]}
a user writes to /dev/stdout: {securityContext: {runAsUser: 1000}, run: echo hello >/dev/stdout}
a group without a user: {securityContext: {runAsGroup: 3000}, inside: [id]}
a pod's group without a user: {pod: {securityContext: {runAsGroup: 3000}}, inside: [id]}
the container's user overrides the pod's:
  pod: {securityContext: {runAsUser: 2000, runAsGroup: 3000}}
  securityContext: {runAsUser: 1000}
  inside: [id]
supplemental groups: {pod: {securityContext: {runAsUser: 1000, fsGroup: 2000, supplementalGroups: [7, 8]}}, inside: [id -G]}
the image's user by name: {image: 'named-user:1', inside: [id, echo $HOME]}
the image's user and group: {image: 'user-and-group:1', inside: [id]}
a user over the image's user and group: {image: 'user-and-group:1', securityContext: {runAsUser: 4321}, inside: [id]}
the image's user does not exist: {image: 'unknown-user:1'}
runAsNonRoot and an image of root: {securityContext: {runAsNonRoot: true}, simulated: false}
runAsNonRoot and a user by name: {image: 'named-user:1', securityContext: {runAsNonRoot: true}}
runAsNonRoot and a user by number: {image: 'numeric-user:1', securityContext: {runAsNonRoot: true}, inside: [id]}
runAsNonRoot and an init container as root:
  simulated: true
  pod: {securityContext: {runAsNonRoot: true, runAsUser: 1000}}
  init: {chown: {run: 'true', securityContext: {runAsUser: 0}}}
root without capabilities:
  securityContext: {capabilities: {drop: [ALL]}}
  inside: [chown 1000 /app/config, ls /home/app, su app -c true, chroot / true]
a capability with its prefix: {securityContext: {capabilities: {drop: [ALL], add: [CAP_SYS_CHROOT]}}, inside: [chroot / true]}
a capability dropped with its prefix: {securityContext: {capabilities: {drop: [CAP_SYS_CHROOT]}}, inside: [chroot / true]}
capabilities in lower case: {securityContext: {capabilities: {drop: [all], add: [chown]}}, inside: &effective [grep CapEff /proc/self/status]}
a capability that does not exist: {securityContext: {capabilities: {add: [FLYING]}}, inside: *effective}
a capability that is added and dropped: {securityContext: {capabilities: {add: [CHOWN], drop: [CHOWN]}}, inside: *effective}
a capability does not reach a user:
  securityContext: {runAsUser: 1000, capabilities: {add: [CHOWN]}}
  inside: [touch /tmp/a && chown 0 /tmp/a]
what root may not do: {inside: [mount -t tmpfs none /tmp, renice -n -5 -p 0]}
root switches to a user: {inside: [su app -c id, su app -c 'cat /app/only-root']}
no privilege escalation: {securityContext: {allowPrivilegeEscalation: false}, inside: [grep NoNewPrivs /proc/self/status]}
the default seccomp profile: {securityContext: {seccompProfile: {type: RuntimeDefault}}, inside: ['grep Seccomp: /proc/self/status', unshare -U true]}
a seccomp profile that the node lacks: {securityContext: {seccompProfile: {type: Localhost, localhostProfile: missing.json}}, simulated: false}
a safe sysctl:
  pod: {securityContext: {sysctls: [{name: net.ipv4.ip_local_port_range, value: 20000 30000}]}}
  inside: [cat /proc/sys/net/ipv4/ip_local_port_range]
a safe sysctl with a bad value: {pod: {securityContext: {sysctls: [{name: net.ipv4.tcp_syncookies, value: 'yes'}]}}, simulated: false}
an unsafe sysctl: {pod: {securityContext: {sysctls: [{name: net.core.somaxconn, value: '1024'}]}}}
a low port that the pod has reserved for root:
  pod: {securityContext: {runAsUser: 1000, sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: '1024'}]}}
  inside: [httpd -p 80]
