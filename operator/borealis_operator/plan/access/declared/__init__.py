"""Databases and DatabaseRoles (decision 121): `assessment` judges each object, and `steps` acts on the result."""
