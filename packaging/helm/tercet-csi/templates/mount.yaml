{{- if eq .Values.mount.mode "pod" -}}
# SPDX-License-Identifier: Apache-2.0
# The FUSE client of each node. Ending one of these pods breaks the volumes in use on its node, so nothing does that automatically:
# an upgrade leaves them running, they have no liveness probe or memory limit, and uninstalling the chart keeps the DaemonSet.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "tercet.metadata" (list . "mount") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{- include "tercet.selector" (list . "mount") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tercet.selector" (list . "mount") | nindent 8 }}
      {{- include "tercet.annotations" (list .Values.node "mount") | nindent 6 }}
    spec:
      {{- include "tercet.placement" (list . .Values.node) | nindent 6 }}
      {{- include "tercet.network" . | nindent 6 }}
      hostPID: true # The client looks up the processes that call it, to confine them to their volumes.
      {{- include "tercet.priority" (list .Values.node "system-node-critical") | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      containers:
        - name: mount
          {{- include "tercet.image" (list . .Values.mount.imageTag) | nindent 10 }}
          {{- include "tercet.script" (list . "mount") | nindent 10 }}
          env:
            - {name: SERVERS, value: {{ include "tercet.servers" . | include "tercet.text" }}}
            - {name: ROOT, value: {{ include "tercet.text" .Values.root }}}
            - {name: MOUNT_POINT, value: {{ print "/host" .Values.mount.path | quote }}}
            - {name: OPTIONS, value: {{ include "tercet.mountOptions" . | include "tercet.text" }}}
          readinessProbe:
            exec: {command: [bash, -c, '[[ $(</proc/self/mountinfo) == *" $MOUNT_POINT "* ]]']}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ .Values.mount.resources | default dict | toJson }}
          securityContext: {privileged: true, runAsUser: 0}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: parent, mountPath: {{ print "/host" (dir .Values.mount.path) | quote }}, mountPropagation: Bidirectional}
            - {name: client, mountPath: /var/lib/tercet}
            - {name: key, mountPath: /etc/tercet, readOnly: true}
      volumes:
        - {{ include "tercet.parentVolume" . }}
        - {{ include "tercet.clientVolume" . }}
        - {{ include "tercet.keyVolume" .Values.keys.nodeSecret }}
{{- end }}
