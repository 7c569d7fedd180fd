"""What tests, benchmarks and chaos runs stand on: simulated machines, clusters, etcd, Kubernetes, a browser."""
