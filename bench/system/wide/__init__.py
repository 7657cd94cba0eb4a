"""`cargo xtask bench --wide`: each feature through each interface, at two sizes."""
