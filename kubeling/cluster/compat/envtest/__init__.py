"""Programs named `etcd` and `kube-apiserver` for controller-runtime's envtest.

Source: controller-runtime, pkg/internal/testing/{controlplane,process} and tools/setup-envtest.
"""
