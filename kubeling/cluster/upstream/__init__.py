"""`--control-plane upstream`: a local cluster with the API server, controller manager and scheduler of Kubernetes.

- `options` checks the settings, and chooses the programs, which `programs` finds and `download` pulls.
- `commands` has the flags that the programs need anywhere. The scripts and benchmarks use it too.
- `plan` has the credentials and flags of all components, and `kubeling.cluster.supervisor.upstream` runs them.
- `bridge` is the component that joins the API server to Kubeling's nodes.

Other clusters import none of this.
"""
