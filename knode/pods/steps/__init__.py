"""The steps that describe a container to its runtime driver. `knode.pods.steps.order` lists them."""
