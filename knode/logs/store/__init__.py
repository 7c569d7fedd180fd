"""The log store of a node. It keeps the output of containers after their pods are gone (docs/logs.md)."""
