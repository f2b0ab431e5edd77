{{/* Rules that relate several values, which values.schema.json cannot express. Renders nothing. */}}
{{- $scaling := .Values.autoscaling }}
{{- $sizeField := ternary "autoscaling.minReplicas" "replicaCount" $scaling.enabled }}
{{- $size := include "orbitkv.size" . | int }}
{{- $largestField := ternary "autoscaling.maxReplicas" "replicaCount" $scaling.enabled }}
{{- $largest := ternary $scaling.maxReplicas .Values.replicaCount $scaling.enabled | int }}

{{- if gt (len (include "orbitkv.name" .)) 45 }}
{{- fail "the release name is too long: pod and job names would exceed their limits" }}
{{- end }}
{{- if lt $size (int .Values.replicationFactor) }}
{{- fail (printf "%s must be at least replicationFactor (%v)" $sizeField .Values.replicationFactor) }}
{{- end }}
{{- if lt $largest $size }}
{{- fail "autoscaling.maxReplicas must be at least autoscaling.minReplicas" }}
{{- end }}
{{- if gt $largest (mul .Values.shards .Values.replicationFactor) }}
{{- fail (printf "%s exceeds shards times replicationFactor, so some nodes would hold nothing" $largestField) }}
{{- end }}
{{- if and $scaling.enabled (not (dig "requests" "cpu" "" .Values.resources)) }}
{{- fail "resources.requests.cpu is required with autoscaling" }}
{{- end }}

{{- $managed := dict
  "node" (list "id" "zone")
  "redis" (list "host" "port" "requirepass")
  "http" (list "host" "port")
  "monitoring" (list "enabled" "metrics_endpoint")
  "backup" (list "target")
  "server" (list "workers" "shards" "worker_port")
  "cluster" (list "coordinator" "size" "replicas" "shards" "host" "port" "advertise" "peers" "secret") }}
{{- /* An empty target says that backups are off on purpose. */}}
{{- if and (not .Values.backup.target) (eq (dig "backup" "target" "unset" .Values.config | toString) "") }}
{{- $_ := unset $managed "backup" }}
{{- end }}
{{- range $section, $keys := $managed }}
{{- range $keys }}
{{- if hasKey (get $.Values.config $section | default dict) . }}
{{- fail (printf "config.%s.%s is managed by the chart; see values.yaml" $section .) }}
{{- end }}
{{- end }}
{{- end }}
