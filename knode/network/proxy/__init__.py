"""The service proxy: turns Services and EndpointSlices into listeners, and relays their connections.

A program on the machine's network never sees a relayed client as 127.0.0.1, unless the client has that address:

- At a pod's address it sees the client pod's address, and 127.255.255.2 for a client of another host.
- At 0.0.0.0 it sees an address of the machine outside 127.0.0.0/8, unless it is a pod of `kctl cluster up`.
- In place of the private pod 10.244.a.b it sees 127.255.a.b, in either family. The ingress translates that back.

A load balancer's loopback address uses all endpoints even with `externalTrafficPolicy: Local`, as kube-proxy does for
clients on a node. For `trafficDistribution`, a program of the machine is on the node whose agent accepts its
connection. When a node's sockets run out, `kcore.shares` decides which holder gives way.
"""
