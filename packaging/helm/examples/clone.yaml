# SPDX-License-Identifier: Apache-2.0
# A new volume with the current contents of the volume of claim.yaml. It must be at least as large as that volume.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: cloned}
spec:
  storageClassName: tercet
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 10Gi}}
  dataSource: {kind: PersistentVolumeClaim, name: shared}
