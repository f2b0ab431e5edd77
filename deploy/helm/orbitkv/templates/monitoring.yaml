{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "orbitkv.metadata" (list . "monitoring" "" .Values.monitoring.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "orbitkv.selector" (list . "peers") | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ .Values.monitoring.interval }}
      # A pod's name outlives its address.
      relabelings: [{ action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance }]
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "orbitkv.metadata" (list . "monitoring" "" .Values.monitoring.labels) | nindent 2 }}
spec:
  {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "orbitkv.metadata" (list . "monitoring" "-dashboard" .Values.monitoring.labels (dict "grafana_dashboard" "1")) | nindent 2 }}
data:
  orbitkv.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
