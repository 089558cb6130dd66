{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{/* The selector of a component, from (list $ COMPONENT). Pods get only these labels, so that no version changes their templates. */}}
{{- define "tercet.selector" -}}
app.kubernetes.io/name: tercet-csi
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "tercet.labels" -}}
{{ include "tercet.selector" . }}
app.kubernetes.io/managed-by: {{ (first .).Release.Service | quote }}
{{- end }}

{{- define "tercet.metadata" -}}
name: {{ printf "%s-%s" (first .).Release.Name (last .) | quote }}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "tercet.labels" . | nindent 2 }}
{{- end }}

{{/* Quotes a command's argument or a variable's value, in which the kubelet would otherwise expand $(NAME). */}}
{{- define "tercet.text" -}}
{{ . | replace "$" "$$" | toJson }}
{{- end }}

{{- define "tercet.servers" -}}
{{ join "," .Values.servers | required "name the metadata servers, for example with --set 'servers={m1,m2,m3}'" }}
{{- end }}

{{- define "tercet.mountOptions" -}}
{{ concat (list "snapdir=none" "containers=restricted") .Values.mount.options | join "," }}
{{- end }}

{{/* Tercet's image, from (list $ TAG). An empty tag selects the usual one. */}}
{{- define "tercet.image" -}}
{{- $image := (first .).Values.image -}}
image: {{ printf "%s:%s" $image.repository (coalesce (last .) $image.tag (first .).Chart.AppVersion) | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
{{- end }}

{{/* The command that runs scripts/NAME.sh, from (list $ NAME). It is part of the pod, which may outlive the release. */}}
{{- define "tercet.script" -}}
{{- $files := (first .).Files -}}
command:
  - bash
  - -c
  - | {{- print ($files.Get "scripts/common.sh") ($files.Get (printf "scripts/%s.sh" (last .))) | replace "$$" "$$$$" | trim | nindent 4 }}
{{- end }}

{{/*
The next two take .Values.node or .Values.controller, and a default. After `helm upgrade --reuse-values`, the values that an earlier chart
lacked are absent, so the templates repeat their defaults.
*/}}
{{- define "tercet.priority" -}}
priorityClassName: {{ dig "priorityClassName" (last .) (first .) | quote }}
{{- end }}

{{- define "tercet.annotations" -}}
annotations: {{ merge (dict) ((first .).podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" (last .)) | toJson }}
{{- end }}

{{/* Where pods run, from (list $ .Values.node) or (list $ .Values.controller). */}}
{{- define "tercet.placement" -}}
{{ with (last .).affinity -}}
affinity: {{ toJson . }}
{{ end -}}
nodeSelector: {{ (last .).nodeSelector | default dict | toJson }}
tolerations: {{ (last .).tolerations | default list | toJson }}
imagePullSecrets: {{ (first .).Values.imagePullSecrets | toJson }}
enableServiceLinks: false
{{- end }}

{{- define "tercet.network" -}}
hostNetwork: {{ .Values.hostNetwork }}
dnsPolicy: {{ ternary "ClusterFirstWithHostNet" "ClusterFirst" .Values.hostNetwork }}
{{- end }}

{{/* The volume for /etc/tercet, from the name of a Secret. Tercet refuses a key that other users can read. */}}
{{- define "tercet.keyVolume" -}}
{{- if . -}}
{name: key, secret: {secretName: {{ quote . }}, defaultMode: 256, items: [{key: key, path: key}]}}
{{- else -}}
{name: key, emptyDir: {}}
{{- end }}
{{- end }}

{{/* Pods get the parent of the mount point, because a container cannot start if the source of one of its volumes is a dead mount. */}}
{{- define "tercet.parentVolume" -}}
{{- $parent := dir .Values.mount.path -}}
{{- $kubelet := print .Values.kubeletDir "/" -}}
{{- if or (hasPrefix (print $parent "/") $kubelet) (hasPrefix $kubelet .Values.mount.path) -}}
{{- fail (printf "the parent of mount.path (%s) must neither contain kubeletDir nor be inside it" $parent) -}}
{{- end -}}
{name: parent, hostPath: {path: {{ quote $parent }}, type: DirectoryOrCreate}}
{{- end }}

{{- define "tercet.clientVolume" -}}
{name: client, hostPath: {path: {{ print .Values.mount.path ".client" | quote }}, type: DirectoryOrCreate}}
{{- end }}

{{/* Not empty if the snapshotter runs. */}}
{{- define "tercet.snapshots" -}}
{{ if and .Values.sidecars.snapshotter.enabled (.Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1") }}true{{ end }}
{{- end }}

{{/* A sidecar's container, from (list $ NAME FURTHER-ARGUMENT...). */}}
{{- define "tercet.sidecar" -}}
{{- $values := (first .).Values -}}
{{- $args := concat (list "--csi-address=/csi/csi.sock" "--leader-election" "--timeout=60s") (slice . 2) -}}
name: {{ index . 1 }}
{{- with (get $values.sidecars (index . 1)).metricsPort }}
{{- $args = append $args (printf "--http-endpoint=:%d" (int .)) }}
ports: [{name: {{ index $ 1 }}, containerPort: {{ int . }}}]
{{- end }}
image: {{ (get $values.sidecars (index . 1)).image | quote }}
imagePullPolicy: {{ $values.image.pullPolicy }}
args: {{ toJson $args }}
resources: {{ $values.sidecars.resources | default dict | toJson }}
securityContext:
  runAsUser: 0 # the owner of the socket
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
  {{- with $values.sidecars.seLinuxOptions }}
  seLinuxOptions: {{ toJson . }}
  {{- end }}
volumeMounts: [{name: socket, mountPath: /csi}]
{{- end }}
