"""The node agent: it runs pods as processes, from container images or from programs of the machine.

Each folder imports only folders on later lines.

- `agent` joins the parts into one process. `fleet` simulates many nodes that have no agent.
- `server` is the kubelet's HTTPS API.
- `pods` has a worker for each pod, with its volumes, probes, statistics and eviction.
- `logs` reads and stores container output. `localvolumes` keeps the directories behind PersistentVolumes.
- `images` pulls and stores images.
- `runtime` starts containers, under one shim for each pod.
- `network` connects pods with each other, with Services and with other machines.
- `node` has the settings, the errors, the machine and the Node object. `standins` replace well-known images.

These deliberate differences from the kubelet are too small for docs/reference/divergences.md:

- Containers of other users cannot read a `venv:` environment. Reason: it is in the agent's data directory.
- A missing `workingDir` of a program of the machine is a StartError, although containerd creates it. Reason: the
  directory would be the host's.
- An HTTPS hook that falls back to HTTP emits no event `LifecycleHTTPFallback`. Reason: the hook's result is the same.
- The terminal of a container's first process is `/dev/console`. Without a mount namespace, the termination log is
  `$KUBELING_TERMINATION_LOG`. Reason: the shim opens the terminal before the container exists, and `/dev` is then the
  host's.
- If a static pod's manifest becomes unreadable, the pod keeps running. A `metadata.uid` in the manifest is only an
  input of the uid's hash. Reason: a half-written file must not stop a pod; the uid names a directory.
- After `RestartAllContainers`, containers that had exited keep their real exit in `lastState`, and `restartCount`
  rises at the next start. The kubelet reports 137 for all. Reason: the node keeps its records, and the exit code
  names the cause.
- A restart of the agent leaves readiness alone in every release, not only from 1.35 on. Reason: the agent is
  restarted at every upgrade.
- A `subPath` that an image volume lacks is a StartError, not a CreateContainerError. Reason: the container's own
  process mounts the image.
- A node that shuts down waits for its taint before it stops its pods. Reason: their replacements must not be
  scheduled to it.
- The default seccomp profile is a list of denied calls, and also denies 32-bit calls and those newer than Linux 6.13.
  Reason: it needs a short table for each architecture instead of all calls.
- Without root, a stand-in or a program of the machine that adds `SYS_PTRACE` or a default capability starts without
  it. Other added capabilities are refused. Reason: `kubectl debug` adds it by default, and a shell works without it.
- An in-memory `emptyDir` loses its content when the pod's shim dies, which also kills the containers. Reason: the
  tmpfs belongs to the pod's namespace.
- If a program of the machine mounts a volume at a new path in a host directory (`/dev`, `/run`), that directory's
  sockets and uncommon devices become links into `.host`. Virtual consoles (`tty1`, `vcs`) are hidden. Reason: one
  mount for each would cost more than the container's start; containers get no console.
- A node's `/var/log/pods` is read-only, and rotated files are named `0.log.1` and are not compressed.
  `/var/lib/kubelet/pods` shows only CSI volumes. Reason: the agent follows no path that a pod can change.
- A UDP flow keeps its first backend until that endpoint is removed or the flow is idle for 30 s. Reason: like
  conntrack, with other timeouts.
- For a pod on the machine's network, a `hostPort` is forwarded only while the pod is ready. With equal host and
  container ports there is no forwarding, and the program must bind all addresses itself. Reason: the program could
  not bind a forwarded port.
- A resized process keeps its `RLIMIT_DATA`, and polled memory follows at the next poll. A Deferred resize is retried
  when a pod ends or shrinks, not every minute. Reason: there is no periodic sync.
- A pod's `status.resources` has only CPU and memory, as they were set and not as a control group rounds them. The
  pod's CPU request sets no weight, and memory requests protect no memory (`MemoryQoS`). Reason: control groups are
  optional.
- A node applies only the variables, device files and mounts of a DRA driver's CDI files, and only in the private
  mode. It shows the health of such devices as `Unknown`, deletes no slices of a plugin that has gone, and may report
  a pod's end before the claim is unprepared. Reason: the agent is its own runtime, without OCI hooks, and does not
  follow a plugin's health stream.
- The kubelet API has no `/run/…` or `/debug/…`, and only `ping` below `/healthz/`. Its `/statusz` and `/flagz` are
  only text. `POST /checkpoint/…` answers 500, Unimplemented. Reason: use `exec` to run commands; checkpoints need
  CRIU.
- Without root, `runAsUser` on a program of the machine maps the agent's user to that number. Without user namespaces it
  is a CreateContainerError. Reason: the kernel grants one id.
- A full disk without removable images is no `FreeDiskSpaceFailed`. Reason: a laptop's disk is often full of something
  else.
"""

import sys

MOVED = {
    'knode.errors': 'knode.node.errors',
    'knode.images.hello': 'knode.standins.hello',
    'knode.volumes': '',
    'knode.volumes.payload': 'knode.pods.volumes.payload',
    'knode.volumes.types': '',
    'knode.volumes.types.volume': 'knode.pods.volumes.types.volume',
}
"""The paths that the manual of an earlier release names. See `kcore.released`."""


class _Finder:
    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> object:
        if name not in MOVED:
            return None
        from kcore.released import Finder  # noqa: PLC0415 — a stand-in may not see `kcore`

        return Finder(MOVED).find_spec(name)


sys.meta_path.append(_Finder)  # type: ignore[arg-type]
