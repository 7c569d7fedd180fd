# The differences that docs/reference/divergences.md lists. `row` has words of the row.
# `text` is a regular expression for a difference as the report prints it: the steps, then the lines of both sides,
# then those of the real one, then ours.

- row: A create that is refused is not charged to a quota
  text: '^both: Refused 409\nreal: ResourceQuota .*\nours: ResourceQuota .*\Z'
- row: A budget follows the size of its workload at once
  text: '^step: .*patch.*replicas.*\n(both: .*\n)*real: PodDisruptionBudget .*\nours: PodDisruptionBudget .*\Z'
- row: A StatefulSet's claim loses an owner at once
  text: '^both: StatefulSet .*\n(real: PersistentVolumeClaim .* owners=.*\n)+(ours: PersistentVolumeClaim .*=Pending\n?)+\Z'
- row: A bound claim keeps its volume
  text: '^step: .*patch.*claimRef.*None.*\n((both|real): .*\n)*real: (PersistentVolumeClaim \w) .*=Lost.*\n(.*\n)*ours: \3 .*=Bound'
- row: A Deployment with `Recreate` goes on
  text: '^step: .*Recreate.*\n(.*\n)*(real: ReplicaSet .* spec.replicas=.*\n){2}(ours: (?!ReplicaSet .* spec.replicas=).*\n?)+\Z'
- row: A `Recreate` rollout goes on beside a finished pod
  text: '^step: .*Recreate.*\n(step: .*\n)*(both: Pod .*=(Failed|Succeeded) .*\n)+(both: ReplicaSet .*\n)+real: Deployment .*\nours: Deployment .* updatedReplicas'
- row: A paused Deployment keeps the old ReplicaSet
  text: '^step: .*revisionHistoryLimit.: 0.*\n(step: .*\n)*(both: Pod .*\n)*real: Deployment .*Paused.*\n(real: Pod .*deleting=true\n)*ours: Deployment .*\n(ours: Pod .*\n)*ours: ReplicaSet .* spec.replicas=.*\Z'
# Two pods fail in one step, and ours replaces the first before it sees the second.
- row: A Job follows its pods at once
  text: '^step: .*advance.*\n(both: .*\n)*real: Job .*BackoffLimit.*\nours: Job .*BackoffLimit.*(\nours: Pod .*=Pending .*deleting=true)+\Z'
