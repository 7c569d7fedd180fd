"""KubeSchedulerConfiguration files. Imported only when one is given."""
