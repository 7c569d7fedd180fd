# The known differences. They lower the figures like any other, but do not fail a run.
# `row` has words of the row of docs/reference/divergences.md that admits a difference, and `open` describes a bug.
# `pods`, `scenario`, `key`, `there` and `here` are regular expressions, which must all match. The first such entry counts.

# Traced pods
- {row: The `/dev/shm` of a traced pod, pods: tracing, scenario: shared memory is small, key: ^inside}
- {row: A traced pod's `emptyDir` in memory, pods: tracing, scenario: an emptyDir (in memory|at /dev/shm), key: ', (dd|df) '}
- {row: A traced pod's `sysctls`, pods: tracing, scenario: a safe sysctl$|a low port, key: ^inside}
- {row: succeeds at a Service with session affinity, pods: tracing, scenario: a Service with affinity, key: ', nc '}
- {row: Pods get Events that a kubelet lacks, pods: tracing, scenario: an emptyDir (in memory|at /dev/shm)|^seed, here: ^Warning VolumeOnDisk$}

# Simulated pods. This one has runAsNonRoot, and an image of root.
- {row: A simulated container starts unless, pods: simulated, scenario: ^seed 29$}

# All pods
- {row: Pods get Events that a kubelet lacks, pods: tracing, scenario: what root may not do|sysctl|a low port, key: 'events: notices'}
- {row: Pods get Events that a kubelet lacks, scenario: a capability, here: ^Warning UnknownCapability main$}
- row: A variable may hold a Secret that is not UTF-8
  scenario: a Secret that was not encoded
  there: CreateContainerError|ContainerStatusUnknown|ContainersNotReady|Warning Failed main|never Ready
- {row: A container restarts as soon as its back-off ends, scenario: the back-off grows, key: ^seconds}
- {row: A change of a mounted ConfigMap or Secret arrives, scenario: a changed ConfigMap arrives late, key: grep red}
- row: Containers get the variable `KUBELING_CONTAINER`
  scenario: all variables of a plain pod
  here: '^exit 0: HOME HOSTNAME KUBELING_CONTAINER (KUBERNETES_\w+ ){8}PATH$'
- {row: A traced pod has no `/dev/mqueue`, pods: tracing, key: ls -d /dev/mqueue}
- row: The last status of a deleted pod has no `lastState`
  key: 'status: at the end'
  there: main terminated [^;]* restarts=1 \(last [^)]*\)$
  here: main terminated [^;]* restarts=1$
- row: A container whose start fails shows `CrashLoopBackOff` after a second
  scenario: a start that fails again and again
  key: 'status: at the end'
  there: main terminated StartError 128 restarts=2( \(last [^)]*\))?$
  here: main terminated StartError 128 restarts=1$
- row: '`PodReadyToStartContainers` is false as soon as the phase is terminal'
  key: ^conditions
  there: ^PodReadyToStartContainers=True, .* Ready=False Pod(Completed|Failed)
  here: ^PodReadyToStartContainers=False, .* Ready=False Pod(Completed|Failed)
