# SPDX-License-Identifier: Apache-2.0
# A snapshot of the volume of claim.yaml. The cluster needs the VolumeSnapshot CRDs and the snapshot controller.
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: shared-snapshot}
spec:
  volumeSnapshotClassName: tercet
  source: {persistentVolumeClaimName: shared}
