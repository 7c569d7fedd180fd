"""The DeviceClasses of the devices that nodes declare."""
