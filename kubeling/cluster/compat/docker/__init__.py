"""What `kctl docker` has besides images: registries as containers, kind's network, and commands on nodes.

It serves the set-up scripts of test suites, and is no container engine. `refusals` names what to use for the rest.
"""
