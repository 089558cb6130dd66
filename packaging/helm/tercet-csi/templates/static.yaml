{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- /* The second mount of each node, from which static volumes are bound. */ -}}
{{- if .Values.staticDirectories }}
{{- $static := dict "Values" (include "tercet.staticValues" . | fromJson) "Release" .Release "Chart" .Chart "Files" .Files }}
{{- include (print .Template.BasePath "/mount.yaml") (set $static "Component" "static-mount") }}
{{- end }}
