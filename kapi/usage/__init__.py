"""The metrics API's source: the node agents' figures, fetched on demand."""
