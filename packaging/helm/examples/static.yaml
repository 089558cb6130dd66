# SPDX-License-Identifier: Apache-2.0
# Gives pods the existing directory /datasets through the claim "datasets". Deleting these objects never deletes the directory.
# The chart must allow it first: --set-json 'staticDirectories=[{"path": "/datasets", "access": "ro"}]'
apiVersion: v1
kind: PersistentVolume
metadata: {name: datasets}
spec:
  csi: {driver: csi.tercet, volumeHandle: /datasets}
  accessModes: [ReadOnlyMany] # With "access": "rw", this and the claim can have ReadWriteMany.
  capacity: {storage: 1Gi} # Kubernetes requires a size, but only a quota on the directory limits it.
  claimRef: {namespace: default, name: datasets} # No other claim can take the volume.
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {namespace: default, name: datasets}
spec:
  storageClassName: ""
  volumeName: datasets
  accessModes: [ReadOnlyMany]
  resources: {requests: {storage: 1Gi}}
