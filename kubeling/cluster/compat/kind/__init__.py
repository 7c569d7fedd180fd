"""Local clusters with the names, configuration file and kubeconfig entries of kind.

Source: kubernetes-sigs/kind 0.33, pkg/cmd/kind, pkg/apis/config/v1alpha4 and pkg/cluster/internal.
"""
