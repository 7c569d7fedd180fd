"""Generated histories of custom resources with several versions and field managers."""
