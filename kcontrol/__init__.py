"""The controller manager, with the controllers and the scheduler.

Start reading at `controllers/replicaset/reconcile.py`. Informers, work queues and leader election are in `kclient`.

- `manager` is the process. It competes for two Leases, one for the controllers and one for the scheduler.
- `runner` runs the controllers for one term of leadership: informers fill queues, and workers empty them.
- `controller` defines a controller: an async function of an object's key, and what that function may use.
- `controllers` has a folder for each. Usually `reconcile.py` reads and writes, and a pure `plan.py` decides.
- `scheduler` filters and scores the nodes for a pod, and binds it. Start at `cycle.py`.
- `federation` is the hub that copies objects to other clusters.
- `ingress` runs the ingress proxies, and `health` serves /healthz and /metrics. Both work on every manager.

Most other modules are shared by several controllers. For example, `claim` and `adoption` adopt orphans, `pods` creates
and deletes pods in batches, and `expectations` tracks the writes that a cache does not show yet.

docs/reference/divergences.md lists the deliberate differences from Kubernetes.

Where to look, if the names of the folders do not tell:

- Which devices does a ResourceClaim get? `kcore/allocator/search.py`, called by `scheduler/devices.py`; written by
  `scheduler/reserver.py`.
- Which volume does a claim get, and where must its pod run? `volumes.py`, `scheduler/volumes.py`.
- When are a volume's files deleted? `controllers/localstorage/released.py` → `knode/localvolumes/keeper.py` →
  `knode/localvolumes/reclaiming.py`.
- How does a claim get its directory? `controllers/localstorage/provision.py` → `knode/localvolumes/keeper.py`.
"""
