"""The delays that Kubernetes has and Kubeling leaves out, unless a cluster has `--pace kubernetes`.

The components take their seconds from this table, and the manual's "What happens sooner" is generated from it.
The values are the defaults of Kubernetes 1.34. `scripts/twin races` compares their effect with a real cluster.
"""

from random import Random
from typing import Final, Literal, NamedTuple

PaceName = Literal['kubeling', 'kubernetes']
KUBERNETES_PACE: Final = 'kubernetes'
PACE_HELP = 'With kubernetes, keep the delays that Kubernetes has.'
SYNC_JITTER = 0.5
"""A kubelet prolongs each pause between two syncs of a pod by a random share up to this."""
RELIST_S = 1.0
"""The time between a kubelet's looks at its containers."""
MOUNT_RETRY_MAX_S = 122.0
REQUEST_BURST = 30
"""How many requests a controller may send at once before its rate limit applies."""


class Delay(NamedTuple):
    """One thing that happens sooner here than on Kubernetes."""

    seconds: float
    """Upstream's period or pause; 0 if it has no timer."""
    here: str
    there: str
    """When it happens on Kubernetes. `{}` stands for the seconds."""
    source: str
    """Upstream's flag, or its file in kubernetes/kubernetes."""
    advice: str

    def until_tick(self, now: float) -> float:
        """The seconds from `now` to the next tick of a timer with this period."""
        return self.seconds - now % self.seconds


def first_sync_after(moment: float, synced_at: float, period_s: float, rng: Random) -> float:
    """The time of a pod's first periodic sync after `moment`."""
    while synced_at <= moment:
        synced_at += period_s * (1 + SYNC_JITTER * rng.random())
    return synced_at


MOUNTED_CHANGE = Delay(
    60.0,
    'A change of a mounted ConfigMap or Secret arrives within about a second.',
    "at the pod's next sync, which comes every {} plus up to half",
    'kubelet --sync-frequency',
    'Wait for the new content, or restart the pod.',
)
MISSING_VOLUME = Delay(
    0.5,
    'A pod whose volume lacks its Secret or ConfigMap starts within 10 s of their creation.',
    f'after a backoff that doubles from {{}} to {MOUNT_RETRY_MAX_S:g} s',
    'exponential_backoff.go',
    'Create them before the pod.',
)
RESTART = Delay(
    10,
    'A container restarts as soon as its back-off ends.',
    'at the next retry, which comes every {} plus up to half',
    'pod_workers.go',
    'Wait for `restartCount`.',
)
NEXT_CONTAINER = Delay(
    RELIST_S,
    'The container after an init container or a sidecar starts at once.',
    'about {} later',
    'pleg/generic.go',
    'Give a sidecar a startup probe if others depend on it.',
)
ADDRESS = Delay(
    RELIST_S,
    "A pod's address is in its status before its containers run, because NetworkPolicies need it.",
    'about {} later',
    'pleg/generic.go',
    'Wait for the address.',
)
EXIT_REPORT = Delay(
    RELIST_S,
    'An exit is reported at once.',
    'after up to {}',
    'pleg/generic.go',
    "Wait for the container's state.",
)
TERMINAL_PHASE = Delay(
    RELIST_S,
    'The terminal phase follows the last exit at once.',
    'about {} later',
    'pod_workers.go',
    'Wait for the phase.',
)
RESIZE = Delay(
    RELIST_S,
    'A pod is resized at once.',
    'its status follows after up to {}',
    'pleg/generic.go',
    "Wait for the pod's status.",
)
FIRST_PROBE = Delay(
    0,
    "A simulated container's first probe comes right after the initial delay.",
    'up to one period later',
    'prober/worker.go',
    'Wait for `Ready`.',
)
SERVICE = Delay(
    1,
    'A Service leads to a pod as soon as that is ready.',
    'after up to {}',
    'kube-proxy --iptables-min-sync-period',
    'Repeat the first request.',
)
WEBHOOK = SERVICE._replace(
    here='A webhook can be called as soon as its pod is ready.',
    advice='After `kubectl rollout status`, repeat a dry run until it passes.',
)
NEW_KIND = Delay(
    30,
    'The garbage collector and quotas follow the objects of a new CRD at once.',
    'after up to {}; a quota from that time refuses them for up to 5 minutes',
    'kube-controller-manager/app/core.go',
    'Wait until the dependents are gone, or for the entry in `status.used`.',
)
POLICY = Delay(
    1,
    'An admission policy applies to the next request.',
    'after up to {}',
    'policy_source.go',
    'Repeat a dry run until it is denied.',
)
REVOKED_TOKEN = Delay(
    10,
    'A token is refused as soon as its account, pod or Secret is gone.',
    'after up to {}, if it was used just before',
    'kubeapiserver/options/authentication.go',
    'Repeat the request until it gets 401.',
)
PARAM_KIND = Delay(
    30,
    "A new CRD can be a policy's `paramKind` at once.",
    'after up to {}; until then the policy fails',
    'server/options/admission.go',
    'Repeat a dry run until it passes.',
)
MUTATED_KIND = Delay(
    5,
    'A mutating policy can change the objects of a new CRD at once.',
    'after up to {}; until then their writes fail',
    'mutating/patch/typeconverter.go',
    'Repeat a dry run until it passes.',
)
PENDING_CLAIM = Delay(
    15,
    'A pending claim is bound as soon as a fitting volume exists.',
    'after up to {}',
    'kube-controller-manager --pvclaimbinder-sync-period',
    'Wait for `Bound`.',
)
REQUESTS = Delay(
    0.05,
    'Controllers are not throttled.',
    f'each sends {REQUEST_BURST} requests at once, and then one every {{}}',
    'kube-controller-manager --kube-api-qps',
    'Wait for the rollout.',
)
RETRY = Delay(
    1000,
    'A controller repeats a step that keeps failing at least every 60 s.',
    'after a backoff that doubles up to {}',
    'workqueue/default_rate_limiters.go',
    'Allow as much time for a recovery as the failure has lasted.',
)
DAEMONSET_STATUS = Delay(
    0,
    "A DaemonSet's status follows each change of a node's taints or labels.",
    'at its next pass, if no pod has to come or go',
    'daemon_controller.go',
    'Do not wait for `desiredNumberScheduled` after a `NoSchedule` taint.',
)
BUDGET = Delay(
    0,
    'A budget follows the size of its workload at once.',
    'when one of its pods changes',
    'disruption.go',
    'Wait for the pods.',
)
JOB = Delay(
    1,
    'A Job follows its pods at once.',
    'after {}',
    'job_controller.go',
    "Wait for the Job's conditions.",
)
AUTOSCALER = Delay(
    15,
    'An autoscaler makes its first pass at once.',
    'after {}',
    'kube-controller-manager --horizontal-pod-autoscaler-sync-period',
    'Wait for its status.',
)
QUOTA = Delay(
    0.02,
    'A ResourceQuota applies at once.',
    'after its controller has written the status; the pace allows {} for that',
    'resource_quota_controller.go',
    'Wait for each entry in `status.used`.',
)
AGGREGATED_ROLE = Delay(
    0.02,
    'An aggregated ClusterRole applies at once.',
    'after its controller has written the rules; the pace allows {} for that',
    'clusterroleaggregation_controller.go',
    'Wait for the rules.',
)
NAMESPACE = Delay(
    5.0,
    '`Cluster()`, `kctl envtest` and `cluster run --pods simulated` empty a deleted namespace at once.',
    'after {}, as in our other clusters',
    'namespace_controller.go',
    'Give `kubectl delete -f` the flag `--ignore-not-found` if the file has the Namespace.',
)

DELAYS = {name.lower().replace('_', '-'): value for name, value in globals().items() if isinstance(value, Delay)}
"""The rows above, by the names of their races in `scripts/twin races`."""
