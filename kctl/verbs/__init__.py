"""The commands of `kctl`, one file each. `kctl.main.SECTIONS` lists them."""
