# SPDX-License-Identifier: Apache-2.0
# The node service. It only makes bind mounts, which outlive it, so these pods can be replaced at any time.
# The standby container holds the mount too, and serves it while the node has no mount pod.
{{- $mountPoint := print "/host" .Values.mount.path }}
{{- $plugin := printf "%s/plugins/%s" .Values.kubeletDir .Values.driverName }}
{{- $pods := print .Values.kubeletDir "/pods" }}
{{- $static := dict "Values" (include "tercet.staticValues" . | fromJson) "Release" .Release "Chart" .Chart "Files" .Files }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "tercet.metadata" (list . "node") | nindent 2 }}
spec:
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: {{ include "tercet.nodesAtOnce" . }}}
  selector:
    matchLabels: {{- include "tercet.selector" (list . "node") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tercet.selector" (list . "node") | nindent 8 }}
      {{- include "tercet.annotations" (list .Values.node "driver") | nindent 6 }}
    spec:
      {{- include "tercet.placement" (list . .Values.node) | nindent 6 }}
      {{- if eq .Values.mount.mode "pod" }}
      {{- include "tercet.clientPod" . | nindent 6 }}
      {{- end }}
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
            {{- if .Values.staticDirectories }}
            - {{ print "--static-mount=/host" $static.Values.mount.path | quote }}
            - {{ include "tercet.staticDirs" . | print "--static-dirs=" | include "tercet.text" }}
            {{- end }}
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
        - name: standby
          {{- include "tercet.standby" (list . "client") | nindent 10 }}
        {{- if .Values.staticDirectories }}
        - name: static-standby
          {{- include "tercet.standby" (list $static "static-client") | nindent 10 }}
        {{- end }}
        {{- end }}
      volumes:
        - {{ include "tercet.parentVolume" . }}
        - {name: pods, hostPath: {path: {{ quote $pods }}, type: Directory}}
        - {name: plugin, hostPath: {path: {{ quote $plugin }}, type: DirectoryOrCreate}}
        - {name: registration, hostPath: {path: {{ print .Values.kubeletDir "/plugins_registry" | quote }}, type: Directory}}
        {{- if eq .Values.mount.mode "pod" }}
        - {{ include "tercet.clientVolume" . }}
        {{- if .Values.staticDirectories }}
        - {{ set (include "tercet.clientVolume" $static | fromYaml) "name" "static-client" | toJson }}
        {{- end }}
        - {{ include "tercet.keyVolume" .Values.keys.nodeSecret }}
        {{- end }}
