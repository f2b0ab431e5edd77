{{/* The text of orbit.toml. It is part of the pod template, so a change reaches only the pods that are updated. */}}
{{- define "orbitkv.config" -}}
{{- $name := include "orbitkv.name" . }}
{{- $coordinator := .Values.etcd.endpoints | default (include "orbitkv.etcdUrls" . | splitList ",") }}
{{- $peers := list }}
{{- range until (int .Values.replicationFactor) }}
{{- $peers = append $peers (printf "%s-%d.%s:7390" $name . (include "orbitkv.domain" $)) }}
{{- end }}
{{- $cluster := dict "host" "0.0.0.0" "coordinator" $coordinator "peers" $peers "replicas" (int .Values.replicationFactor) "shards" (int .Values.shards) }}
{{- $config := dict "cluster" $cluster "log" (dict "format" "json") }}
{{- /* An empty target would tell a node that has had backups that they are off on purpose. */}}
{{- with .Values.backup.target }}{{ $_ := set $config "backup" (dict "target" .) }}{{ end }}
{{- if gt (int .Values.workers) 1 }}
{{- $_ := set $config "server" (dict "workers" (int .Values.workers) "worker_port" 7700) }}
{{- end }}
{{- if hasKey .Values.config "etcd" }}
{{- $_ := set $config "etcd" (dict "host" "0.0.0.0") }}
{{- end }}
{{- $config = mergeOverwrite $config (deepCopy .Values.config) }}
{{- /* YAML reads an unquoted yes, no, on or off as a boolean, but these settings take the word. */}}
{{- range list (list "redis" "tls_auth_clients" "yes" "no") (list "store" "direct_commits" "on" "off") (list "cluster" "read_leases" "on" "off") }}
{{- $section := get $config (index . 0) | default dict }}
{{- $value := get $section (index . 1) }}
{{- if kindIs "bool" $value }}{{ $_ := set $section (index . 1) (ternary (index . 2) (index . 3) $value) }}{{ end }}
{{- end }}
{{- /* The data is always on the pod's claim. */}}
{{- range $config.persistence }}
{{- if kindIs "map" . }}{{ $_ := unset . "data_dir" }}{{ end }}
{{- end }}
{{- toToml $config }}
{{- end }}

{{- /* Pods of charts before 0.7.0 read orbit.toml from this ConfigMap, so it stays as it is while one of them may run. */}}
{{- $name := include "orbitkv.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $isRolling := ne (dig "status" "currentRevision" "" $set) (dig "status" "updateRevision" "" $set) }}
{{- $text := include "orbitkv.config" . }}
{{- if or $isRolling (dig "spec" "template" "metadata" "annotations" "checksum/config" "" $set) }}
{{- $text = dig "data" "orbit.toml" $text (lookup "v1" "ConfigMap" .Release.Namespace $name) }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "orbitkv.metadata" (list . "node" "") | nindent 2 }}
data:
  orbit.toml: |
    {{- $text | nindent 4 }}
  lifecycle.mjs: |
    {{- .Files.Get "files/lifecycle.mjs" | nindent 4 }}
