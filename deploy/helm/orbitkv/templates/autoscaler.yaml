{{- if .Values.autoscaling.enabled -}}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "orbitkv.metadata" (list . "node" "") | nindent 2 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ include "orbitkv.name" . }} }
  minReplicas: {{ .Values.autoscaling.minReplicas }}
  maxReplicas: {{ .Values.autoscaling.maxReplicas }}
  # Not memory: the page cache fills whatever there is.
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: { type: Utilization, averageUtilization: {{ .Values.autoscaling.cpuPercent }} }
  # Every step moves data, which itself takes CPU.
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 300
      policies: [{ type: Pods, value: 1, periodSeconds: 300 }, { type: Percent, value: 10, periodSeconds: 300 }]
    scaleDown:
      stabilizationWindowSeconds: 3600
      policies: [{ type: Pods, value: 1, periodSeconds: 1800 }]
{{- end }}
