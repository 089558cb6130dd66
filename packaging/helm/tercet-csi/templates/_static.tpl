{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{/* The values, as JSON, with which the client's templates describe the mount for static volumes. */}}
{{- define "tercet.staticValues" -}}
{{ mergeOverwrite (toJson .Values | fromJson) (dict "root" "/" "mount" (dict "path" (print .Values.mount.path ".static"))) | toJson }}
{{- end }}

{{/* The driver's --static-dirs. */}}
{{- define "tercet.staticDirs" -}}
{{ range .Values.staticDirectories }}{{ .path }}:{{ .access }},{{ end }}{{ .Values.root }}:none
{{- end }}
