"""NetworkPolicies on one node: `plan` resolves them to addresses and ports, `enforcer` keeps them in force.

The addresses of selectors come from `kcontrol.controllers.networkpolicy`, so a selector admits a new pod a moment after
the API shows its address. Egress to a Service is checked against the backend's address and port. A pod always reaches
itself. The agent accepts a denied client of the machine, and resets it when the backends have timed out.
"""
