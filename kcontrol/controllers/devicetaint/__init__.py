"""Device taints: pods leave the devices whose NoExecute taints their claims do not (or no longer) tolerate."""
