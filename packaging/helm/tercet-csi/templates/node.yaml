# SPDX-License-Identifier: Apache-2.0
# The node service. It only makes bind mounts, which outlive it, so these pods can be replaced at any time.
{{- $mountPoint := print "/host" .Values.mount.path }}
{{- $plugin := printf "%s/plugins/%s" .Values.kubeletDir .Values.driverName }}
{{- $pods := print .Values.kubeletDir "/pods" }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "tercet.metadata" (list . "node") | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "tercet.selector" (list . "node") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tercet.selector" (list . "node") | nindent 8 }}
      {{- include "tercet.annotations" (list .Values.node "driver") | nindent 6 }}
    spec:
      {{- include "tercet.placement" (list . .Values.node) | nindent 6 }}
      hostPID: {{ eq .Values.mount.mode "pod" }} # to see which program serves the mount
      {{- include "tercet.priority" (list .Values.node "system-node-critical") | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: driver
          {{- include "tercet.image" (list . "") | nindent 10 }}
          command:
            - tercet-csi
            - --node=$(NODE)
            - --endpoint=/csi/csi.sock
            - {{ print "--name=" .Values.driverName | quote }}
            - {{ print "--root=" $mountPoint | quote }}
            - {{ printf "--registration=/registration/%s-reg.sock" .Values.driverName | quote }}
            - {{ printf "--kubelet-endpoint=%s/csi.sock" $plugin | quote }}
          env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          resources: {{ .Values.node.resources | default dict | toJson }}
          securityContext: {privileged: true, runAsUser: 0}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: parent, mountPath: {{ dir $mountPoint | quote }}, mountPropagation: HostToContainer}
            - {name: pods, mountPath: {{ quote $pods }}, mountPropagation: Bidirectional}
            - {name: plugin, mountPath: /csi}
            - {name: registration, mountPath: /registration}
        {{- if eq .Values.mount.mode "pod" }}
        - name: upgrade
          {{- include "tercet.image" (list . "") | nindent 10 }}
          {{- include "tercet.script" (list . "upgrade") | nindent 10 }}
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: MOUNT_POINT, value: {{ quote $mountPoint }}}
          readinessProbe:
            exec: {command: [bash, -c, 'status=$(</tmp/status); echo "$status"; [ "$status" = ok ]']}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ .Values.node.resources | default dict | toJson }}
          securityContext: {privileged: true, runAsUser: 0}
          volumeMounts:
            - {name: parent, mountPath: {{ dir $mountPoint | quote }}, mountPropagation: HostToContainer}
            - {name: client, mountPath: /var/lib/tercet}
        {{- end }}
      volumes:
        - {{ include "tercet.parentVolume" . }}
        - {name: pods, hostPath: {path: {{ quote $pods }}, type: Directory}}
        - {name: plugin, hostPath: {path: {{ quote $plugin }}, type: DirectoryOrCreate}}
        - {name: registration, hostPath: {path: {{ print .Values.kubeletDir "/plugins_registry" | quote }}, type: Directory}}
        {{- if eq .Values.mount.mode "pod" }}
        - {{ include "tercet.clientVolume" . }}
        {{- end }}
