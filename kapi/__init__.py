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
- `release` keeps the release of Kubernetes that the cluster serves.
- `history` records every version of each object, and `why` explains an object's state. `ui` is the dashboard.
- `faults` injects errors for tests. `catchup` waits until the components have applied all writes.

docs/reference/divergences.md lists the deliberate differences from Kubernetes.
"""
