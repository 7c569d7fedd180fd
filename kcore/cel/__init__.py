"""The Common Expression Language: parser, type checker, evaluator and the libraries of Kubernetes."""
