"""Programs that derive files of the repository from a real Kubernetes."""
