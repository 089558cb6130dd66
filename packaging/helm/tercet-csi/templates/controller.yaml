# SPDX-License-Identifier: Apache-2.0
# The controller service. Several of these pods can run at once: the sidecars' leases choose the one that acts on claims, and the drivers
# lock each volume that they change.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "tercet.metadata" (list . "controller") | nindent 2 }}
spec:
  replicas: {{ dig "replicas" 1 .Values.controller | int }}
  # Recreate would wait for a pod on an unreachable node, and a surge could wait for a port or a node that the old pod occupies.
  # Both limits are given, so that server-side apply removes them in a rollback to a chart that uses Recreate.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector:
    matchLabels: {{- include "tercet.selector" (list . "controller") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tercet.selector" (list . "controller") | nindent 8 }}
      {{- include "tercet.annotations" (list .Values.controller "driver") | nindent 6 }}
    spec:
      {{- include "tercet.placement" (list . .Values.controller) | nindent 6 }}
      {{- include "tercet.network" . | nindent 6 }}
      {{- include "tercet.priority" (list .Values.controller "system-cluster-critical") | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "tercet.selector" (list . "controller") | nindent 14 }}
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
            exec: {command: [bash, -c, '[ -S /csi/csi.sock ] && { timeout 3 tercet-csi --check-fenced=/mnt || (($? != 1)); }']}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ .Values.controller.resources | default dict | toJson }}
          securityContext: {privileged: true, runAsUser: 0} # for /dev/fuse
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: key, mountPath: /etc/tercet, readOnly: true}
        {{- if .Values.sidecars.provisioner.enabled }}
        - {{ include "tercet.sidecar" (list . "provisioner" "--extra-create-metadata") | indent 10 | trim }}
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
