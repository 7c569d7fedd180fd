"""The network of pods. Each folder imports only folders on later lines.

- `mesh` carries traffic to the pods of other machines and of other clusters.
- `policy` enforces NetworkPolicies.
- `dns` is the cluster's name server.
- `proxy` leads connections from a Service's address to a pod, as kube-proxy does.
- `netns` gives each pod a network namespace, and joins them by a router namespace.
- `traced` takes the place of `netns` on a node whose containers are traced.

`known` saves the objects that these serve from, for a start without the API. `knode.agent.network` starts them all.
"""
