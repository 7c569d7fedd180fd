"""resource.k8s.io: dynamic resource allocation. Source: pkg/apis/resource/validation, pkg/registry/resource."""
