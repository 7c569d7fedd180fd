"""What two or more components agree on: the labels, annotations, kinds and names of one feature in each file. Pure."""
