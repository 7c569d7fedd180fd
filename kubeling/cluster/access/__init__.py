"""How a user's programs reach a cluster: kubeconfigs, the environment of a command, and `kctl shell`."""
