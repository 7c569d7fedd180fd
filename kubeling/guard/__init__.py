"""Keeps code under test away from the user's own cluster. See docs/test/own-cluster.md.

`discovery` finds that cluster's servers, and `own` describes them. `connections` refuses them in one Python process.
`children` passes the guard on to other processes, in which `startup` and `child` install it.
`home` hides the user's kubeconfig from a command in any language.
`kubeling.testing.guarding` decides when it applies to the test's process.
`addresses` guards the other direction: what answers at the addresses of the test's cluster.

A child's Python may lack Kubeling. So `child` and what it imports need only the standard library of Python 3.9,
and import each other by relative names.
"""
