"""The types of volumes, one file each; `table` lists them."""
