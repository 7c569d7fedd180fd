"""The log files of existing containers, which `kubectl logs` reads and follows."""
