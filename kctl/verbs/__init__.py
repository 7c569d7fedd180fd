"""The commands of `kctl`, one file each. `kctl.main.VERBS` lists them."""
