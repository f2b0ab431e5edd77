{{- if .Values.networkPolicy.enabled }}
{{- $pods := dict }}
{{- range list "node" "etcd" "backup" }}
{{- $_ := set $pods . (dict "podSelector" (dict "matchLabels" (include "orbitkv.selector" (list $ .) | fromYaml))) }}
{{- end -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "orbitkv.metadata" (list . "node" "") | nindent 2 }}
spec:
  podSelector: {{ toJson $pods.node.podSelector }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: {{ append .Values.networkPolicy.clients $pods.backup | toJson }}
      ports:
        {{- range include "orbitkv.clientPorts" . | fromYaml }}
        - port: {{ . }}
        {{- end }}
        # Redis Cluster clients are sent to each worker's own port.
        {{- if gt (int .Values.workers) 1 }}
        - { port: 7700, endPort: {{ add 7699 .Values.workers }} }
        {{- else }}
        - port: 7391
        {{- end }}
    - from: {{ toJson .Values.networkPolicy.scrapers }}
      ports: [{ port: 9090 }]
    - from: [{{ toJson $pods.node }}]
  egress:
    - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
    - to: [{{ toJson $pods.node }}]
    - to: [{{ toJson $pods.etcd }}]
      ports: [{ port: 2379 }]
    - ports:
        {{- range .Values.networkPolicy.egressPorts }}
        - port: {{ . }}
        {{- end }}
        {{- range .Values.etcd.endpoints }}
        - port: {{ splitList ":" . | last }}
        {{- end }}
{{- if not .Values.etcd.endpoints }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "orbitkv.metadata" (list . "etcd" "-etcd") | nindent 2 }}
spec:
  podSelector: {{ toJson $pods.etcd.podSelector }}
  policyTypes: [Ingress]
  ingress:
    - from: [{{ toJson $pods.node }}]
      ports: [{ port: 2379 }]
    - from: [{{ toJson $pods.etcd }}]
{{- end }}
{{- end }}
