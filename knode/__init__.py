"""Node agent: runs pods as processes, from container images or from programs of the machine."""
