"""The scheduler: queue → filter → score → assume → bind. Plugins are pure functions over sets of nodes."""
