# SPDX-License-Identifier: Apache-2.0
# The controller service. An upgrade stops the old pod first. If a pod is replaced while its node is cut off, the sidecars' leases
# keep the old one from acting on claims.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "tercet.metadata" (list . "controller") | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "tercet.selector" (list . "controller") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tercet.selector" (list . "controller") | nindent 8 }}
      annotations: {kubectl.kubernetes.io/default-container: driver}
    spec:
      {{- include "tercet.placement" (list . .Values.controller) | nindent 6 }}
      {{- include "tercet.network" . | nindent 6 }}
      priorityClassName: system-cluster-critical
      serviceAccountName: {{ print .Release.Name "-controller" | quote }}
      containers:
        - name: driver
          {{- include "tercet.image" (list . "") | nindent 10 }}
          {{- include "tercet.script" (list . "controller") | nindent 10 }}
          env:
            - {name: SERVERS, value: {{ include "tercet.servers" . | include "tercet.text" }}}
            - {name: ROOT, value: {{ include "tercet.text" .Values.root }}}
            - {name: DRIVER_NAME, value: {{ quote .Values.driverName }}}
          readinessProbe:
            exec: {command: [bash, -c, '[ -S /csi/csi.sock ]']}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ .Values.controller.resources | default dict | toJson }}
          securityContext: {privileged: true, runAsUser: 0} # for /dev/fuse
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: key, mountPath: /etc/tercet, readOnly: true}
        {{- if .Values.sidecars.provisioner.enabled }}
        - {{ include "tercet.sidecar" (list . "provisioner") | indent 10 | trim }}
        {{- end }}
        {{- if .Values.sidecars.resizer.enabled }}
        - {{ include "tercet.sidecar" (list . "resizer" "--handle-volume-inuse-error=false") | indent 10 | trim }}
        {{- end }}
        {{- if include "tercet.snapshots" . }}
        - {{ include "tercet.sidecar" (list . "snapshotter") | indent 10 | trim }}
        {{- end }}
      volumes:
        - {name: socket, emptyDir: {}}
        - {{ include "tercet.keyVolume" .Values.keys.controllerSecret }}
