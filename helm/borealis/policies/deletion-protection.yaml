# The API server refuses to delete a DBCluster whose spec.deletionProtection is true, alone or in a collection, also while
# the operator is down. A deletion of the namespace still deletes everything else in it: protect namespaces by RBAC.
# It also refuses a deletion in the foreground while clones, Snapshots or the backup need the volume: the garbage collector
# would delete pods and disks at once, whatever finalizers the DBCluster has (docs/design/backup.md#deletion).
# It refuses to orphan the dependents until the operator has recorded what a later DBCluster needs to adopt them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: borealis-deletion-protection
  labels:
    app.kubernetes.io/part-of: borealis
  annotations:
    helm.sh/resource-policy: keep   # databases outlive the release, so their protection must too
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [borealis.dev]
        apiVersions: ["*"]
        resources: [dbclusters]
        operations: [DELETE]
        scope: Namespaced
  variables:
    - name: foreground   # a request that names no propagation policy gets the one of the object's finalizer
      expression: >-
        has(request.options.propagationPolicy) ? (request.options.propagationPolicy == "Foreground")
        : (has(oldObject.metadata.finalizers) && "foregroundDeletion" in oldObject.metadata.finalizers)
    - name: orphaning
      expression: >-
        has(request.options.propagationPolicy) ? (request.options.propagationPolicy == "Orphan")
        : (has(request.options.orphanDependents) ? (request.options.orphanDependents == true)
        : (has(oldObject.metadata.finalizers) && "orphan" in oldObject.metadata.finalizers))
    - name: needed   # the operator writes no empty lists
      expression: >-
        has(oldObject.status) && (has(oldObject.status.clones) || has(oldObject.status.snapshots))
    - name: backedUp   # the operator completes the backup before it deletes the disks
      expression: >-
        has(oldObject.spec) && has(oldObject.spec.backup) && has(oldObject.status) && has(oldObject.status.epoch)
        && oldObject.status.epoch > 0
    - name: followed   # the operator sends the last commits to the secondaries before it deletes the disks
      expression: >-
        has(oldObject.status) && has(oldObject.status.global) && has(oldObject.status.global.primary)
        && oldObject.status.global.primary == oldObject.status.global.region
        && has(oldObject.status.global.peers) && size(oldObject.status.global.peers) > 0
    - name: skipped
      expression: >-
        has(oldObject.metadata.annotations)
        && "borealis.dev/skip-final-backup" in oldObject.metadata.annotations
        && oldObject.metadata.annotations["borealis.dev/skip-final-backup"] == "true"
  validations:
    - expression: >-
        !has(oldObject.spec) || !has(oldObject.spec.deletionProtection) || !oldObject.spec.deletionProtection
      reason: Forbidden
      message: >-
        spec.deletionProtection is true; set it to false first
      messageExpression: >-
        "spec.deletionProtection is true; to delete this database with all its data, first run: kubectl patch dbcluster "
        + oldObject.metadata.name + " --namespace " + oldObject.metadata.namespace
        + " --type=merge --patch '{\"spec\":{\"deletionProtection\":false}}'"
    - expression: >-
        !(variables.foreground && variables.needed)
      reason: Forbidden
      message: >-
        clones or Snapshots need this cluster's disks (status.clones, status.snapshots), which a deletion in the foreground
        would destroy at once; delete them first, or use --cascade=background (Argo CD: propagation policy background),
        which waits for them
    - expression: >-
        !(variables.foreground && variables.followed && !variables.skipped)
      reason: Forbidden
      message: >-
        a deletion in the foreground would destroy this primary's disks before its secondaries have the last commits; use
        --cascade=background (Argo CD: propagation policy background), which waits for them, or give those commits
        up with the annotation borealis.dev/skip-final-backup=true
    - expression: >-
        !(variables.foreground && variables.backedUp && !variables.skipped)
      reason: Forbidden
      message: >-
        a deletion in the foreground would destroy this cluster's disks before spec.backup has the last commits; use
        --cascade=background (Argo CD: propagation policy background), which waits for the backup, or give those commits
        up with the annotation borealis.dev/skip-final-backup=true
    - expression: >-
        !variables.orphaning
        || (has(oldObject.metadata.annotations) && "borealis.dev/volume-of" in oldObject.metadata.annotations)
      reason: Forbidden
      message: >-
        --cascade=orphan would leave disks that the operator has not prepared for adoption yet; wait until the DBCluster
        has the annotation borealis.dev/volume-of
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: borealis-deletion-protection
  labels:
    app.kubernetes.io/part-of: borealis
  annotations:
    helm.sh/resource-policy: keep   # databases outlive the release, so their protection must too
spec:
  policyName: borealis-deletion-protection
  validationActions: [Deny]
