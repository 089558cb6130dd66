# SPDX-License-Identifier: Apache-2.0
# A new volume with the contents of the snapshot of snapshot.yaml. It must be at least as large as the original was.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: restored}
spec:
  storageClassName: tercet
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 10Gi}}
  dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: shared-snapshot}
