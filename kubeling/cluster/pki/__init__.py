"""A cluster's certificates, keys and kubeconfigs."""
