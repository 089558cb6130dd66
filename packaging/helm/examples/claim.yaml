# SPDX-License-Identifier: Apache-2.0
# A volume that pods on any number of nodes can share. To expand it, raise the request and apply this file again.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared}
spec:
  storageClassName: tercet
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 10Gi}}
