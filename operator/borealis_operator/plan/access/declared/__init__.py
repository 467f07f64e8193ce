"""Databases and DatabaseRoles (decision 109): `assessment` judges each object, and `steps` acts on the result."""
