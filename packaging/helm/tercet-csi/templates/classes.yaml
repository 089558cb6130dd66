# SPDX-License-Identifier: Apache-2.0
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: {{ quote .Values.driverName }}
  labels: {{- include "tercet.labels" (list . "driver") | nindent 4 }}
spec:
  attachRequired: false
  fsGroupPolicy: None # Otherwise the kubelet would walk a shared volume whenever a pod starts.
  requiresRepublish: true # This replaces the binds of a mount that has died, so that restarted containers get working volumes.
  volumeLifecycleModes: [Persistent]
{{- with .Values.storageClass }}
{{- if .create }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote .name }}
  labels: {{- include "tercet.labels" (list $ "driver") | nindent 4 }}
  {{- if .default }}
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
  {{- end }}
provisioner: {{ quote $.Values.driverName }}
reclaimPolicy: {{ .reclaimPolicy }}
allowVolumeExpansion: {{ $.Values.sidecars.resizer.enabled }}
{{- with .parameters }}
parameters:
  {{- range $name, $value := . }}
  {{ $name }}: {{ ternary $value (int64 $value) (kindIs "string" $value) | quote }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if and .Values.volumeSnapshotClass.create (include "tercet.snapshots" .) }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: {{ quote .Values.volumeSnapshotClass.name }}
  labels: {{- include "tercet.labels" (list . "driver") | nindent 4 }}
driver: {{ quote .Values.driverName }}
deletionPolicy: {{ .Values.volumeSnapshotClass.deletionPolicy }}
{{- end }}
