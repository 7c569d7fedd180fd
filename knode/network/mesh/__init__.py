"""Pod traffic between machines.

`peers` maps pod addresses to nodes. The `carrier` keeps one mutual-TLS `link` to each other agent and multiplexes
connections over it as `streams`. `offers` tells the other agents at which ports this node's pods listen. With root,
`routes` lets the kernel forward the packets instead. `clusterset` keeps such links to the other members of a
federation, and `exports` limits what they reach.

An agent accepts only the certificates of existing Nodes, and connects their streams only to its own pods and its
ingress proxy.
"""
