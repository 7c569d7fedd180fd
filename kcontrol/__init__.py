"""Controller manager and scheduler.

These deliberate differences from Kubernetes are too small for docs/reference/divergences.md:

- Reflectors list the latest state, never `resourceVersion=0`. Expectations compare revisions instead of counting
  events. Retry back-off ends at 60 s (upstream: 1,000 s). A deposed leader competes again instead of exiting. Reason:
  consistent reads are cheap, revisions cannot drift, and the process also serves health and metrics.
- A new leader counts up to 17 s of a node's earlier silence towards the grace period. Taint eviction counts from the
  taint's `timeAdded` or the pod's binding, whichever is later. Reason: timers survive a change of leader.
- A DeviceTaintRule's condition changes at once, not every 10 s. Device taints also evict pods that got their devices
  as extended resources. The controllers for claims and device taints have no metrics of their own. Reason: a broken
  device is broken for every pod; the metrics of work queues cover these controllers.
- A workload, Service, quota or budget with 50 or more pods is reconciled at most every 0.2 s, and less often from
  thousands on. Reason: a pass after each change of a pod is quadratic.
- A simulated node may be silent as long as its lease lasts, and gets no initial not-ready taint, TTL annotation or
  `RegisteredNode` Event. Reason: these would be most writes of a large cluster.
- `pod-template-hash` and ControllerRevision names use SHA-256 over JSON, so the names differ from upstream's. Reason:
  nothing depends on the names.
- When the controller starts, it deletes Endpoints without a Service only if they have its label
  `endpoints.kubernetes.io/managed-by`; upstream also deletes the others. Reason: only those can be its leftovers.
- A provisioned local volume can name a VolumeAttributesClass, although it is no CSI volume. The parameters have no
  effect on it, and a change is never `InProgress`. Reason: a directory has no such settings.
- A StorageVersionMigration does not encrypt Secrets anew, and leaves objects of Kubeling 0.2.0 as they are stored.
  Reason: the API server itself follows a changed key file, and reads those objects in today's form.
- Only the newest generation of a pool counts, on all nodes. Pools and slices are tried by name also before 1.36.
  `distinctAttribute` compares all devices of a request. Shared capacity works as in 1.36 wherever its gate is open.
  Reason: upstream's results there depend on chance or on the node, or are bugs of the alpha.
- NodeResourcesBalancedAllocation scores as 1.36 does in every release. A scoring strategy does not count an extended
  resource that devices back. Reason: only the preference among fitting nodes differs.
- A pod that is preempted while it waits for volumes or devices is deleted. From 1.36, upstream queues it again. Equal
  pods are not scheduled in batches (`OpportunisticBatching`). Reason: its controller replaces it; filters already
  treat all nodes at once.
- Beyond 100 nodes, the scheduler samples nodes in a shuffled order. Upstream alternates between zones. Reason: a
  sample still spans the zones, and a new node does not reorder the others.
- ServiceExports and ServiceImports are stored as `v1alpha1`; upstream stores `v1beta1`. Reason: members of 0.2.0
  serve only that.
- A search for devices that exceeds its steps rejects only that node. From 1.36, upstream ends the attempt with an
  error, after 10 s. Reason: the search shares a thread with the controllers, so it must give up sooner.
- The cleaner of legacy tokens makes its first pass a day after its start. Reason: the clock may be wrong.
"""
