# What the node admits, images that it cannot pull, and limits.
more CPU than the node has: {resources: {requests: {cpu: '5000'}}}
more memory than the node has: {resources: {requests: {memory: 500Ti}}}
a selector that the node does not match: {pod: {nodeSelector: {disk: golden}}}
a pod for Windows: {pod: {os: {name: windows}}}
a memory limit in thousandths of a byte: {resources: {limits: {memory: 512m}}}
a memory limit without a unit: {resources: {limits: {memory: '512'}}}
a program past its memory limit:
  depends: machine
  resources: {limits: {memory: 32Mi}}
  run: sleep 2; exec dd if=/dev/zero of=/dev/null bs=100M count=100
a program reads its limits:
  depends: machine
  resources: {requests: {cpu: 10m}, limits: {memory: 64Mi, cpu: 500m}}
  inside:
  - cd /sys/fs/cgroup; cat memory.max 2>/dev/null || cat memory/memory.limit_in_bytes
  - cd /sys/fs/cgroup; cut -d' ' -f1 cpu.max 2>/dev/null || cat cpu/cpu.cfs_quota_us
  steps: [look: ready, field: status.qosClass]
a pod without requests is the first victim: {inside: [cat /proc/self/oom_score_adj]}
a tag that does not exist: {depends: speed, image: 'plain:2', steps: [look: stuck, look: reason ImagePullBackOff]}
an image name in upper case: {image: 'Plain:1', simulated: true}
an image with an empty tag: {image: 'plain:', simulated: true}
an image that may not be pulled: {image: 'missing:1', imagePullPolicy: Never}
an image for another processor: {image: 'foreign:1', steps: [look: reason ImagePullBackOff]}
the tag latest is always pulled: {image: plain}
a pull secret that does not exist: {pod: {imagePullSecrets: [{name: missing}]}}
a corrected image:
  image: missing:1
  imagePullPolicy: Never
  steps: [until: stuck, patch: {spec: {containers: [{name: main, image: 'REGISTRY/twin/plain:1'}]}}, look: ready]
