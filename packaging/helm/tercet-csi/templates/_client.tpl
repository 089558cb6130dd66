{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{/* What the mount pod's container and its standby have in common, from (list $ NAME-OF-THE-CLIENT-VOLUME). */}}
{{- define "tercet.client" -}}
{{- $values := (first .).Values -}}
{{ include "tercet.image" (list (first .) "") }}
{{ include "tercet.script" (list (first .) "mount") }}
env:
  - {name: SERVERS, value: {{ include "tercet.servers" (first .) | include "tercet.text" }}}
  - {name: ROOT, value: {{ include "tercet.text" $values.root }}}
  - {name: MOUNT_POINT, value: {{ print "/host" $values.mount.path | quote }}}
  - {name: OPTIONS, value: {{ include "tercet.mountOptions" (first .) | include "tercet.text" }}}
securityContext: {privileged: true, runAsUser: 0}
terminationMessagePolicy: FallbackToLogsOnError
volumeMounts:
  - {name: parent, mountPath: {{ print "/host" (dir $values.mount.path) | quote }}, mountPropagation: Bidirectional}
  - {name: {{ last . }}, mountPath: /var/lib/tercet}
  - {name: key, mountPath: /etc/tercet, readOnly: true}
{{- end }}

{{/* The standby container without its name, from the same arguments. It has no limits, because it may have to run the client. */}}
{{- define "tercet.standby" -}}
{{ include "tercet.client" . }}
args: [mount.sh, --standby]
resources: {{ pick ((first .).Values.node.resources | default dict) "requests" | toJson }}
{{- end }}

{{/* What a pod needs to run the client. */}}
{{- define "tercet.clientPod" -}}
{{ include "tercet.network" . }}
hostPID: true # The client looks up its predecessor, and the processes that call it, to confine them to their volumes.
terminationGracePeriodSeconds: 100 # The last client of a node waits 60 s for a successor, and then flushes for up to 30 s.
{{- end }}

{{- define "tercet.nodesAtOnce" -}}
{{ .Values.node.maxUnavailable | default "51%" | toJson }}
{{- end }}
