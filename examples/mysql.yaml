# MySQL with one writer and one reader, on port 3306. Secret mysql-master has the generated password and a mysql:// URI.
apiVersion: borealis.dev/v1alpha1
kind: DBCluster
metadata:
  name: mysql
spec:
  engine: mysql
  engineVersion: "8.4"
  readers: 1
  databaseName: app
  storage:
    size: 2Gi
