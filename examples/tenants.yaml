# Two applications in one cluster, which cannot read each other's data, and an analyst who reads both.
apiVersion: borealis.dev/v1alpha1
kind: DBCluster
metadata:
  name: tenants
spec:
  engine: postgresql
  readers: 1
---
apiVersion: borealis.dev/v1alpha1
kind: Database
metadata:
  name: orders
spec:
  clusterName: tenants
  extensions:
    - name: pg_trgm
---
apiVersion: borealis.dev/v1alpha1
kind: Database
metadata:
  name: billing
spec:
  clusterName: tenants
---
apiVersion: borealis.dev/v1alpha1
kind: DatabaseRole
metadata:
  name: shop   # its login is in the Secret shop-role
spec:
  clusterName: tenants
  grants:
    - {database: orders, access: owner}
---
apiVersion: borealis.dev/v1alpha1
kind: DatabaseRole
metadata:
  name: accounting
spec:
  clusterName: tenants
  grants:
    - {database: billing, access: owner}
---
apiVersion: borealis.dev/v1alpha1
kind: DatabaseRole
metadata:
  name: analyst
spec:
  clusterName: tenants
  connectionLimit: 5
  grants:
    - {database: orders, access: read}
    - {database: billing, access: read}
