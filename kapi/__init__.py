"""The API server: one declarative `Kind` for each resource, over one generic registry.

Start reading at `server/pipeline.py`. `app` runs the process. A write passes these folders in order:

- `server` has the connections, the stages of a request, and the handlers.
- `authn` finds the user, and `audit` records the request.
- `flow` queues it under load.
- `authz` decides whether the user may make it.
- `schemas` decodes the body.
- `registry` creates, updates or deletes the object, by the defaults and rules of its kind.
  `kinds` declares the built-in kinds, and `crd` makes kinds of CustomResourceDefinitions.
- `admission` mutates and validates it, when the registry asks. `cel` has the CEL types of policies and schemas.
- `storage` has the watch cache, and the drivers for our store, etcd and memory.

The other folders work beside that path:

- `aggregation` reaches the servers of aggregated APIs. `usage` fetches the figures of the metrics API.
- `loops` writes the default objects and runs the server's own control loops. `addons` has the add-ons' manifests.
- `release` keeps the release of Kubernetes that the cluster serves. `migrations` converts old stored objects.
- `history` records every version of each object, and `why` explains an object's state. `ui` is the dashboard.
- `faults` injects errors for tests. `catchup` waits until the components have applied all writes.

docs/reference/divergences.md lists the deliberate differences from Kubernetes.

Where to look, if the names of the folders do not tell:

- How does an index follow the cache? `storage/follower.py`.
- When are a write's addresses and quota given back? `registry/verbs/reservations.py`, `loops/repair.py`.
- How are field managers of different API versions compared? `registry/versions.py`; the steps of an apply:
  `kcore/meta/fields.py`.
- Why did a field vanish? `kinds/gates.py` lists the fields behind each feature gate.
- How are webhooks and identity providers called, and through which proxy? `webhook_call.py`, `authn/remote.py` →
  `kcore/network/calls.py` → `kcore/network/proxy_choice.py`.
- How is a change recorded with its author? `server/causes.py` → `history/notes.py`, `history/recorder.py`.
- How is HTTP/2 served? `server/http2.py` on `kcore/network/http2/server.py`.
- How do a component's watches share a connection? `kclient/transport.py` on `kcore/network/shared_route.py`.
- How do clients fail over from a server that hangs, or that has lost the store? `kclient/failover.py`,
  `loops/staleness.py`; by kubectl: `kcore/env/common_port.py`, `kubeling/cluster/machines/balancer.py`.
- How do API processes on one port see each other's writes? `server/siblings.py`.
- How does `caught_up` know? `kcore/contracts/catchup.py`; `catchup/wait.py` → `catchup/relay.py` →
  `kclient/progress.py`.
- How does `kubectl exec` reach a process? `server/tunnel.py` → `knode/server/streams/handlers.py`.
- How is etcd used, and how does a store move? `storage/etcd/keyspace.py`, `kubeling/cluster/archives/store/move.py`.
"""
