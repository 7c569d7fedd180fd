"""The built-in controller and HTTP proxy for Ingress and Gateway API. See docs/run/ingress.md.

The processes of one machine share the listening ports, and each listens only once it has all rules. One process holds a
Lease and writes the statuses. `kcontrol.ingress` starts them, and restarts one that dies or hangs.

A machine with only an agent forwards to a server over the carrier. The proxy then sees the address of a pod that has
its own network. Other programs of that machine appear as the first address of its podCIDR.

An Ingress that answers 503 was closed by `plan.annotations`, `plan.foreign` or a limit of `plan.shares`. ingress-nginx
would reject a snippet instead, but this proxy has no admission webhook.
"""
