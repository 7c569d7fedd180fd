"""The network of pods. Each folder imports only folders on later lines.

- `mesh` carries traffic to the pods of other machines and of other clusters.
- `policy` enforces NetworkPolicies.
- `dns` is the cluster's name server.
- `proxy` leads connections from a Service's address to a pod, as kube-proxy does.
- `netns` gives each pod a network namespace, and joins them by a router namespace.
- `traced` takes the place of `netns` on a node whose containers are traced.

`known` saves the objects that these serve from, for a start without the API. `knode.agent.network` starts them all.

Where to look, if the names of the folders do not tell:

- What does an agent serve without the API? `known.py`, `policy/saved.py`.
- How do NetworkPolicies hold for traced pods? `policy/saved.py` → `knode/node/linux/policies.py` →
  `knode/runtime/tracer/sockets/router.py`, `knode/runtime/tracer/sockets/relay.py`.
- How does a connection reach another machine? `mesh/carrier.py`, `mesh/inbound.py`; as root `netns/uplink.py`.
- How does a Service reach another cluster? `kcontrol/federation/imports.py` → `mesh/clusterset.py`, `mesh/exports.py`.
- Where does a connection to a ClusterIP go? `proxy/plan.py`, `proxy/choice.py`; the relay: `proxy/tcp.py` →
  `proxy/relay.py`.
- Where does a request to an Ingress or Gateway go? `kingress/plan/` builds `kingress/routing/table.py`;
  `kingress/proxy/exchange.py` follows it.
- How does an IPv6 pod reach the components? `kcore/contracts/nat64.py`.
- How is TLS passed through, or a client verified? `kingress/proxy/hello.py` → `kingress/proxy/streams.py`,
  `kingress/proxy/mutual.py`.
- How is a private address reached from outside? The API server: `kapi/server/podnetwork.py`; the ingress:
  `kingress/dial.py`; `kctl shell`: `kubeling/cluster/access/shell.py`.
"""
