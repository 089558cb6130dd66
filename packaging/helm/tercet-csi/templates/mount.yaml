{{- if eq .Values.mount.mode "pod" -}}
{{- $component := .Component | default "mount" -}}
# SPDX-License-Identifier: Apache-2.0
# The FUSE client of each node. A new pod takes the mount over before the old one is deleted, and the node pod's standby covers any gap.
# Uninstalling the chart keeps this DaemonSet, because volumes may still be in use.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "tercet.metadata" (list . $component) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: {{ include "tercet.nodesAtOnce" . }}}
  selector:
    matchLabels: {{- include "tercet.selector" (list . $component) | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tercet.selector" (list . $component) | nindent 8 }}
      {{- include "tercet.annotations" (list .Values.node "mount") | nindent 6 }}
    spec:
      {{- include "tercet.placement" (list . .Values.node) | nindent 6 }}
      {{- include "tercet.clientPod" . | nindent 6 }}
      {{- include "tercet.priority" (list .Values.node "system-node-critical") | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: mount
          {{- include "tercet.client" (list . "client") | nindent 10 }}
          args: [mount.sh, --ready-file=/tmp/ready]
          # A client that keeps crashing gives up within 20 s, and the old pod then takes the mount back. The probe waits that long,
          # because Kubernetes can miss the end of minReadySeconds during a surge, which stalls the rollout.
          readinessProbe:
            exec:
              command:
                - bash
                - -c
                - |
                  [[ -e /tmp/ready && $(</proc/self/mountinfo) == *" $MOUNT_POINT "* ]] || { echo "not mounted"; exit 1; }
                  ((EPOCHSECONDS - $(stat -c %Y /tmp/ready) >= 20)) || { echo "mounted for less than 20 s"; exit 1; }
                  timeout 3 tercet-csi --check-fenced="$MOUNT_POINT" || (($? != 1)) # An older image lacks the option.
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ .Values.mount.resources | default dict | toJson }}
      volumes:
        - {{ include "tercet.parentVolume" . }}
        - {{ include "tercet.clientVolume" . }}
        - {{ include "tercet.keyVolume" .Values.keys.nodeSecret }}
{{- end }}
