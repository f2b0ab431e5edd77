{{/* It always contains "orbit", by which the alert rules find the scrape job. */}}
{{- define "orbitkv.name" -}}
{{- ternary .Release.Name (printf "%s-orbitkv" .Release.Name) (contains "orbit" .Release.Name) -}}
{{- end }}

{{/* Both take a list of the root context and a component. */}}
{{- define "orbitkv.selector" -}}
app.kubernetes.io/name: orbitkv
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "orbitkv.labels" -}}
{{ include "orbitkv.selector" . }}
app.kubernetes.io/version: {{ (first .).Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- include "orbitkv.extraLabels" (first .).Values.commonLabels }}
{{- end }}

{{/* Takes a map, which may be missing. */}}
{{- define "orbitkv.extraLabels" -}}
{{- range $label, $value := . }}
{{ $label }}: {{ quote $value }}
{{- end }}
{{- end }}

{{/* Takes a list of the root context, a component, a name suffix, and any maps of further labels. */}}
{{- define "orbitkv.metadata" -}}
{{- $labels := include "orbitkv.labels" (slice . 0 2) | fromYaml }}
{{- range slice . 3 }}{{ $labels = mergeOverwrite $labels (default dict .) }}{{ end -}}
name: {{ include "orbitkv.name" (first .) }}{{ index . 2 }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- toYaml $labels | nindent 2 }}
{{- end }}

{{- define "orbitkv.secret" -}}
{{ .Values.auth.existingSecret | default (include "orbitkv.name" .) }}
{{- end }}

{{- define "orbitkv.size" -}}
{{ ternary .Values.autoscaling.minReplicas .Values.replicaCount .Values.autoscaling.enabled }}
{{- end }}

{{- define "orbitkv.domain" -}}
{{ include "orbitkv.name" . }}-headless.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "orbitkv.etcdDomain" -}}
{{ include "orbitkv.name" . }}-etcd.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The client URLs of the chart's own etcd, with commas between them. */}}
{{- define "orbitkv.etcdUrls" -}}
{{- range $index := until (int .Values.etcd.members) -}}
{{ if $index }},{{ end }}http://{{ include "orbitkv.name" $ }}-etcd-{{ $index }}.{{ include "orbitkv.etcdDomain" $ }}:2379
{{- end }}
{{- end }}

{{/* The ports that clients use, by name. */}}
{{- define "orbitkv.clientPorts" -}}
http: 8080
{{- if not (dig "redis" "tls_only" false .Values.config) }}
redis: 7379
{{- end }}
{{- with dig "redis" "tls_port" 0 .Values.config }}
redis-tls: {{ . }}
{{- end }}
{{- if gt (int (dig "etcd" "port" 0 .Values.config)) 0 }}
etcd: {{ .Values.config.etcd.port }}
{{- end }}
{{- $orders := dig "orders" "port" (ternary 0 7377 (empty (dig "orders" "file" "" .Values.config))) .Values.config }}
{{- if gt (int $orders) 0 }}
orders: {{ $orders }}
{{- end }}
{{- end }}

{{- define "orbitkv.httpScheme" -}}
{{ if or (dig "http" "tls" false .Values.config) (dig "redis" "tls_only" false .Values.config) }}https{{ else }}http{{ end }}
{{- end }}

{{- define "orbitkv.podDefaults" -}}
automountServiceAccountToken: false
enableServiceLinks: false
# Process 1 is then the pod's own, which reaps orphans, and SIGTERM ends a program that has no handler yet.
shareProcessNamespace: true
securityContext:
  runAsNonRoot: true
  {{- range $field, $id := hasKey .Values "user" | ternary .Values.user (dict "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000) }}
  {{- if not (kindIs "invalid" $id) }}
  {{ $field }}: {{ int64 $id }}
  {{- end }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "orbitkv.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "orbitkv.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "orbitkv.containerSecurity" . }}
{{- end }}

{{/* Takes a list of the root context and a component. */}}
{{- define "orbitkv.spread" -}}
{{- $zones := (first .).Values.zones -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "orbitkv.selector" . | fromYaml)) -}}
{{- $affinity := dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term))) -}}
{{- if eq (last .) "node" }}{{ $affinity = mergeOverwrite $affinity (deepCopy ((first .).Values.affinity | default dict)) }}{{ end -}}
affinity: {{ toJson $affinity }}
{{- if $zones.label }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: {{ $zones.label | quote }}
    whenUnsatisfiable: {{ $zones.whenUnsatisfiable }}
    labelSelector:
      matchLabels:
        {{- include "orbitkv.selector" . | nindent 8 }}
{{- end }}
{{- end }}

{{/* Takes values with `size` and `storageClass`. It has no version label, because the template is immutable. */}}
{{- define "orbitkv.volumeClaim" -}}
volumeClaimTemplates:
  - metadata: { name: data }
    spec:
      accessModes: [ReadWriteOnce]
      resources: { requests: { storage: {{ .size }} } }
      {{- with .storageClass }}
      storageClassName: {{ . }}
      {{- end }}
{{- end }}

{{/* Takes a list of the root context, a component and a name suffix. A shard of three survives the loss of one. */}}
{{- define "orbitkv.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "orbitkv.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "orbitkv.selector" (initial .) | nindent 6 }}
{{- end }}
